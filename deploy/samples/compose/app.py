"""Counts its visits in PostgreSQL."""

import os
from contextlib import closing

import psycopg2
from flask import Flask

app = Flask(__name__)


@app.get("/")
def visit() -> str:
    with closing(psycopg2.connect(os.environ["DATABASE_URL"])) as connection, connection, connection.cursor() as cursor:
        cursor.execute("CREATE TABLE IF NOT EXISTS visits (at timestamptz); INSERT INTO visits VALUES (now())")
        cursor.execute("SELECT count(*) FROM visits")
        return f"Hello, visitor {cursor.fetchone()[0]}\n"
