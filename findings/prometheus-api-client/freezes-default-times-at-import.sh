#!/usr/bin/env bash
# prometheus-api-client 0.7.2: get_metric_range_data("up") returns the same ten minutes for as long as the program runs.
#
# Without start and end it is to return the last ten minutes. Both are computed when the package is imported, not when the function
# is called. A script gets what it wants. A service that checks a metric once a minute sees the ten minutes before its own
# start, on each call, for weeks: no alert ever comes, or one that never ends. Always pass start_time and end_time.
#
# Seen: the time that two calls ask for, three seconds apart.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q prometheus-api-client==0.7.2 2>/dev/null
cat > ranges.py <<'PY'
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qs, urlsplit

from prometheus_api_client import PrometheusConnect

ends = []


class Prometheus(BaseHTTPRequestHandler):
    def do_GET(self):
        ends.append(int(parse_qs(urlsplit(self.path).query)["time"][0]))
        body = b'{"status": "success", "data": {"resultType": "matrix", "result": []}}'
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


server = HTTPServer(("127.0.0.1", 0), Prometheus)
threading.Thread(target=server.serve_forever, daemon=True).start()
prometheus = PrometheusConnect(f"http://127.0.0.1:{server.server_port}")
prometheus.get_metric_range_data("up")
time.sleep(3)
prometheus.get_metric_range_data("up")
print(f"the second call asks for a range that ends {ends[1] - ends[0]} seconds later")
PY
seen=$(no_proxy=127.0.0.1 venv/bin/python ranges.py)
echo "$seen"
[[ $seen == "the second call asks for a range that ends 0 seconds later" ]]
