#!/usr/bin/env bash
# Prometheus Alertmanager (0.25.0, Debian 12): if an outage ends during a silence, the next one may stay unheard for four hours.
#
# A silence also holds back the message that all is well, and only that message makes Alertmanager forget that it has told of the
# outage. So when the same alert fires again after the silence, it takes it for the old one and waits for `repeat_interval`, 4
# hours by default. That hits who silences an alert while repairing. Outages that end within a `mute_time_intervals` or under an
# inhibition take the same way. The code of 0.34 is the same. Set a short `repeat_interval` on routes that must wake somebody,
# and end a silence before the repair takes effect.
#
# Seen: what a webhook is told of two alerts that fire, end and fire again, of which one is silenced in between. Debian's build
# looks for its templates in /usr/share, so the script turns that into a path in its own folder.
set -euo pipefail
folder=$(mktemp -d)
trap 'set +eu; kill $(jobs -p) 2>/dev/null; rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -q "prometheus-alertmanager=0.25.0*" >/dev/null 2>&1
dpkg-deb -x prometheus-alertmanager_*.deb .
sed -i "s#/usr/share/prometheus#./sr/share/prometheus#g" usr/bin/prometheus-alertmanager
ln -s usr sr
cat > webhook.py <<'PY'
import http.server
import json
import pathlib
import socket


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        message = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        with open(message["groupLabels"]["alertname"], "a") as told:
            print(message["status"], file=told)
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


server = http.server.HTTPServer(("127.0.0.1", 0), Handler)
pathlib.Path("alertmanager.yml").write_text(f"""
route: {{receiver: team, group_by: [alertname], group_wait: 1s, group_interval: 1s}}
receivers: [{{name: team, webhook_configs: [{{url: "http://127.0.0.1:{server.server_port}"}}]}}]
""")
with socket.create_server(("127.0.0.1", 0)) as free:
    port = free.getsockname()[1]
print(port, flush=True)
server.serve_forever()
PY
python3 webhook.py > port &
until [[ -s port ]]; do sleep 0.1; done
url=http://127.0.0.1:$(<port)
usr/bin/prometheus-alertmanager --config.file=alertmanager.yml --storage.path=data --cluster.listen-address= \
    --web.listen-address="${url#http://}" 2>/dev/null &
until curl -sf "$url/-/ready" >/dev/null; do sleep 0.1; done
both() { for name in Shop Bank; do usr/bin/amtool --alertmanager.url="$url" alert add "$name" "$@"; done; }
both
sleep 4
usr/bin/amtool --alertmanager.url="$url" silence add -a anna -c "being repaired" -d 12s Bank >/dev/null
both --end="$(date -u +%Y-%m-%dT%H:%M:%SZ)"
sleep 14
both
sleep 5
seen=$(for name in Shop Bank; do echo "$name: $(xargs < $name)"; done)
echo "$seen"
[[ $seen == "Shop: firing resolved firing
Bank: firing" ]]
