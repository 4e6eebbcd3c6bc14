"""Sends HTTP requests from a test host at a fixed rate, and records those that fail."""

import http.client
import threading
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass, field

from tests.support.hosts.host import Host

TIMEOUT_SECONDS = 5.0


@dataclass
class RequestStream:
    """Requests for `/` on port 80 of one address. None is retried."""

    address: str
    per_second: float = 20.0
    #: How long each request stays incomplete, like an upload.
    pause_seconds: float = 0.0
    #: Whether to send one request at a time on the same connection, until the server announces its close.
    keep_alive: bool = False
    sent: int = 0
    #: The time of day and the error of each failed request.
    failures: list[str] = field(default_factory=list)

    def connection(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(self.address, timeout=TIMEOUT_SECONDS)

    def send(self, connection: http.client.HTTPConnection) -> bool:
        """Sends one request, and returns whether it got a complete 200 response in time."""
        started = time.monotonic()
        try:
            if self.pause_seconds:
                connection.connect()
                time.sleep(self.pause_seconds)
            connection.request("GET", "/")
            response = connection.getresponse()
            response.read()
            if response.status != 200:
                raise http.client.HTTPException(response.status)
            if time.monotonic() - started > TIMEOUT_SECONDS + self.pause_seconds:
                raise TimeoutError("complete, but late")
        except (OSError, http.client.HTTPException) as error:
            self.failures.append(f"{time.strftime('%X')} {error!r}")
            connection.close()
            return False
        return True

    def send_on_new_connection(self) -> bool:
        with closing(self.connection()) as connection:
            return self.send(connection)

    def run(self, stop: threading.Event) -> None:
        """Sends requests until `stop`. On new connections, those that hang do not delay the next ones."""
        due = time.monotonic()
        with ThreadPoolExecutor(300) as threads, closing(self.connection()) as kept:
            while not stop.wait(due - time.monotonic()):
                self.sent += 1
                if self.keep_alive:
                    self.send(kept)
                    due = time.monotonic()
                else:
                    threads.submit(self.send_on_new_connection)
                due += 1 / self.per_second


@contextmanager
def sending(client: Host, streams: Mapping[str, RequestStream]) -> Iterator[None]:
    """Runs the streams from `client`. Afterwards, waits for the last responses and prints the counts."""
    stop = threading.Event()
    threads = [threading.Thread(target=stream.run, args=(stop,)) for stream in streams.values()]
    for thread in threads:
        client.do(thread.start)  # a thread inherits its creator's network namespace
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join()
        for name, stream in streams.items():
            print(f"{name}: {len(stream.failures)} of {stream.sent} failed", *stream.failures[:30], sep="\n    ")
