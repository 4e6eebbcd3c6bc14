"""Deletes objects that grant access, even if their subject has given them a finalizer.

An accepted DELETE only marks such an object, and a terminating Node or role binding keeps working.
"""

from apimachinery.errors import tolerate
from component_base.clock import Clock
from component_base.polling import poll
from kubeclient.rest import MERGE_PATCH, RestClient
from skiff.errors import CommandError

TIMEOUT_SECONDS, POLL_SECONDS = 10.0, 0.2


async def force_delete(client: RestClient, path: str, clock: Clock, grace_seconds: float = 0.0) -> list[str]:
    """Deletes an object if it exists, and waits until it is gone. A successor of the same name is left alone.

    Removes the finalizers that remain after `grace_seconds`, and returns them. Raises StatusError, a transport error,
    or CommandError if the object stays.
    """
    if (original := await client.find(path)) is None:
        return []
    uid = original["metadata"]["uid"]
    removed: list[str] = []
    force_at = clock.monotonic() + grace_seconds
    with tolerate(404, 409):
        await client.delete(path, {"preconditions": {"uid": uid}})
    async for attempt in poll(clock, POLL_SECONDS, force_at + TIMEOUT_SECONDS - clock.monotonic()):
        current = await client.find(path)
        if current is None or current["metadata"]["uid"] != uid:
            break
        if attempt.is_last:
            raise CommandError(f"{path} still exists; check its finalizers and your admission webhooks, then retry")
        if clock.monotonic() >= force_at:
            removed = current["metadata"].get("finalizers") or []
            # Not guarded by the resourceVersion, which the subject could keep changing. Another UID gives 422.
            with tolerate(404, 409, 422):
                await client.patch(path, {"metadata": {"uid": uid, "finalizers": None}}, MERGE_PATCH)
    return removed
