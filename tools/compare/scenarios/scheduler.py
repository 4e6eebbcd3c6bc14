"""Makes both schedulers break ties alike. `python -P tools/compare/scenarios/scheduler.py` runs ours with this patch.

Ours would choose at random, and upstream's by its list of nodes, whose order depends on what other scenarios have done.
"""

import json
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread
from typing import TYPE_CHECKING, Any

from scheduler import __main__ as scheduler
from scheduler.framework import scheduling_cycle
from serving.component import run_main

if TYPE_CHECKING:  # as a script, this only finds what is installed
    from tools.bench.control_plane import ControlPlane

_original_choose = scheduling_cycle.select_host
#: By the suffix of a simulated node's name: its zone and its number there.
_TIE_BREAK_SCORES = {"x-0": 3, "y-0": 2, "x-1": 1, "y-1": 0}


def choose(pod: Any, table: Any, mask: Any, scores: Any, *more: Any) -> str:
    scores = scores.astype(float)
    for name, row in table.rows.items():
        scores[row] += _TIE_BREAK_SCORES[name[-3:]] / 1e6
    return _original_choose(pod, table, mask, scores, *more)


class _Extender(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        names = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["NodeNames"]
        scores = json.dumps([{"Host": name, "Score": _TIE_BREAK_SCORES[name[-3:]]} for name in names])
        self.wfile.write(f"HTTP/1.0 200 OK\r\n\r\n{scores}".encode())


def start(plane: "ControlPlane") -> None:
    if not plane.upstream:
        return plane.start_scheduler(script=__file__)
    server = plane.enter_context(HTTPServer(("127.0.0.1", 0), _Extender))
    Thread(target=server.serve_forever, daemon=True).start()
    plane.callback(server.shutdown)
    kubeconfig = plane.kubeconfig("system:kube-scheduler", ())
    config = kubeconfig.with_name("scheduler.yaml")
    config.write_text(Path(__file__).with_suffix(".yaml").read_text() % (kubeconfig, server.server_port))
    return plane.start_scheduler(f"--config={config}")


if __name__ == "__main__":
    scheduling_cycle.select_host = choose  # type: ignore[assignment]
    run_main(scheduler.flags(), scheduler.serve)
