"""A real SMTP server and a webhook, which record the notifications that they receive."""

import email
import email.policy
import json
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import Envelope


@dataclass
class Inbox:
    """Each message is its title, a line break and its body."""

    mail_url: str = ""
    #: HOST:PORT. A POST to /hook is recorded, one to /flaky fails while `is_flaky_down`, and a GET is a heartbeat.
    web_address: str = ""
    mails: list[str] = field(default_factory=list)
    posts: list[str] = field(default_factory=list)
    heartbeats: int = 0
    is_flaky_down: bool = False

    async def handle_DATA(self, _server: object, _session: object, envelope: Envelope) -> str:
        message = email.message_from_bytes(envelope.original_content or b"", policy=email.policy.default)
        body = message.get_body(("plain",))
        assert body is not None
        self.mails.append(f"{message['Subject']}\n{body.get_content()}")
        return "250 OK"


@contextmanager
def run_receivers(address: str = "127.0.0.1") -> Iterator[Inbox]:
    inbox = Inbox()

    class Webhook(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            inbox.heartbeats += 1
            self.send_response_only(204)
            self.end_headers()

        def do_POST(self) -> None:
            payload = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            if self.path == "/hook":
                inbox.posts.append(f"{payload['title']}\n{payload['message']}")
            self.send_response_only(503 if self.path == "/flaky" and inbox.is_flaky_down else 200)
            self.end_headers()

    with socket.create_server((address, 0)) as unused:
        port = unused.getsockname()[1]
    smtp = Controller(inbox, address, port, server_hostname="mail.test", ready_timeout=60)
    smtp.start()
    with ThreadingHTTPServer((address, 0), Webhook) as web:
        threading.Thread(target=web.serve_forever, args=(0.05,), daemon=True).start()
        inbox.mail_url = f"mailto://{address}:{port}?from=skiff@example.org&to=owner@example.org"
        inbox.web_address = f"{address}:{web.server_port}"
        try:
            yield inbox
        finally:
            web.shutdown()
            smtp.stop()
