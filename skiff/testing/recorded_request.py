"""The result of `Cluster.recorded_requests`."""

from typing import NamedTuple


class RecordedRequest(NamedTuple):
    """An API request of an external client, as `Cluster.recorded_requests` returns it."""

    user_agent: str
    #: The API verb, such as "list" or "patch".
    verb: str
    #: With API group and subresource, such as "deployments.apps" or "pods/status".
    resource: str
    namespace: str
    name: str
    #: The HTTP status of the response; 0 if there was none.
    code: int
    #: Whether the request modified any object.
    changed: bool

    @property
    def is_write(self) -> bool:
        """Whether the verb is one that can modify objects."""
        return self.verb not in ("get", "list", "watch")
