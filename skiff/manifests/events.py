"""Reports the results of manifests as Events in kube-system."""

from collections.abc import Iterable

from msgspec.structs import replace

from apimachinery import timestamps
from kubeclient.request_errors import SuppressRequestErrors
from kubeclient.rest import RestClient
from skiff.manifests.objects import FIELD_MANAGER
from skiff.manifests.report import Result

#: Events expire after an hour, so those of lasting problems are repeated.
REPEAT_SECONDS = 1800.0


async def record(client: RestClient, results: Iterable[Result], node: str, now: float) -> None:
    """Writes one Event for each file and state. Ignores errors."""
    groups: dict[tuple[str, str], list[Result]] = {}
    for result in results:
        groups.setdefault((result.file, result.state), []).append(result)
    for first, *others in groups.values():
        message = first.describe()
        # These errors, and those of the parser, can quote secret values. More users can read Events than Secrets.
        if first.state == "Failed" and (not first.object or first.object.startswith(("secret ", "helmchart"))):
            message = replace(first, message=f"see `skiff manifests list` on {node}").describe()
        event = {
            "metadata": {"generateName": f"{FIELD_MANAGER}-"},
            "involvedObject": {"kind": "Manifest", "namespace": "kube-system", "name": first.file},
            "type": "Warning" if first.is_problem else "Normal",
            "reason": f"Manifest{first.state}",
            "message": message + (f" (and {len(others)} more)" if others else ""),
            "source": {"component": FIELD_MANAGER, "host": node},
            "count": 1,
            "firstTimestamp": timestamps.format(now),
            "lastTimestamp": timestamps.format(now),
        }
        with SuppressRequestErrors():
            await client.create("/api/v1/namespaces/kube-system/events", event)
