FROM python:3-slim
RUN python3 -m pip install --no-cache-dir flask psycopg2-binary
COPY app.py /
STOPSIGNAL SIGINT
CMD ["flask", "--app=/app.py", "run", "--host=0.0.0.0", "--port=8000"]
