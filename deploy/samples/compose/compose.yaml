# Flask counts visits in PostgreSQL. Run `skiff compose up --watch` here, and edit app.py.
name: visits
services:
  web:
    build: .
    ports: ["127.0.0.1:8000:8000"]
    environment:
      DATABASE_URL: postgresql://postgres:${PASSWORD:-example}@db/postgres
    depends_on:
      db: {condition: service_healthy}
  db:
    image: postgres:15
    environment:
      POSTGRES_PASSWORD: ${PASSWORD:-example}
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      test: pg_isready -h 127.0.0.1 -U postgres
volumes:
  data:
