"""Follows the start of a test's operators, which it tells apart by their credentials."""

from dataclasses import dataclass


@dataclass(slots=True)
class OperatorProgress:
    #: A bearer token or a certificate in DER; empty if the operator has none of its own.
    credential: str | bytes
    has_connected: bool = False
    has_watched: bool = False


class OperatorTracker:
    def __init__(self) -> None:
        self.operators: list[OperatorProgress] = []

    def record_request(self, credential: str | bytes, verb: str) -> None:
        """A request with other credentials counts for all operators, since a test may pass them any kubeconfig."""
        senders = [operator for operator in self.operators if operator.credential == credential]
        for operator in senders or self.operators:
            operator.has_connected = True
            operator.has_watched |= verb == "watch"
