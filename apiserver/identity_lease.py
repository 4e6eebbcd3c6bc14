"""Maintains the apiserver's identity Lease and the legacy ServiceAccount token tracking ConfigMap in kube-system."""

import hashlib
import logging
from base64 import b32encode

from apimachinery import timestamps
from apimachinery.errors import StatusError
from apimachinery.patch import merge_patch
from apiserver.interfaces import InternalObjectClient
from component_base.clock import Clock
from component_base.rng import uuid4
from kinds.resources import require

log = logging.getLogger(__name__)
NAMESPACE = "kube-system"
IDENTITY_LABEL, IDENTITY_VALUE = "apiserver.kubernetes.io/identity", "kube-apiserver"
LEASE_SECONDS = 3600
#: Upstream renews this Lease every ten seconds, which causes needless disk writes.
RENEW_SECONDS = LEASE_SECONDS / 12
RETRY_SECONDS = 10.0
TRACKING_CONFIG_MAP = "kube-apiserver-legacy-service-account-token-tracking"


def lease_name(hostname: str) -> str:
    """Returns the identity Lease name for a host. It matches kube-apiserver's, so each finds the other's Lease."""
    parts = (hostname.encode(), IDENTITY_VALUE.encode())
    digest = hashlib.sha256(b"".join(len(part).to_bytes(2, "big") + part for part in parts)).digest()
    return f"apiserver-{b32encode(digest[:16]).decode().rstrip('=').lower()}"


class IdentityLeaseController:
    def __init__(self, objects: InternalObjectClient, clock: Clock, hostname: str) -> None:
        self._objects = objects
        self._clock = clock
        self._hostname = hostname
        self._name = lease_name(hostname)
        self._holder = f"{self._name}_{uuid4()}"

    async def run(self) -> None:
        """Renews the identity Lease, maintains the token tracking ConfigMap and deletes expired Leases.
        Runs forever.
        """
        last_gc = float("-inf")
        while True:
            now = self._clock.monotonic()
            delay = RENEW_SECONDS
            try:
                await self._renew()
                await self._ensure_tracking_config_map()
                if now - last_gc >= LEASE_SECONDS:
                    # Leases of apiservers that no longer run are removed.
                    info = require("coordination.k8s.io/v1", "leases")
                    for lease in list(self._objects.list_by_label(info, NAMESPACE, IDENTITY_LABEL, IDENTITY_VALUE)):
                        # A Lease without a duration does not belong to an apiserver and counts as expired.
                        spec = lease.get("spec") or {}
                        renewed, duration = spec.get("renewTime"), spec.get("leaseDurationSeconds")
                        if not renewed or duration is None or timestamps.parse(renewed) + duration < self._clock.now():
                            await self._objects.delete(info, NAMESPACE, lease["metadata"]["name"])
                    last_gc = now
            except StatusError as error:
                log.warning("failed to sync the identity Lease: %s; retrying", error)
                delay = RETRY_SECONDS
            await self._clock.sleep(delay)

    async def _renew(self) -> None:
        info = require("coordination.k8s.io/v1", "leases")
        now = timestamps.format_micro(self._clock.now())
        spec = {"holderIdentity": self._holder, "leaseDurationSeconds": LEASE_SECONDS, "renewTime": now}
        labels = {IDENTITY_LABEL: IDENTITY_VALUE, "kubernetes.io/hostname": self._hostname}
        if self._objects.get(info, NAMESPACE, self._name) is None:
            metadata = {"name": self._name, "namespace": NAMESPACE, "labels": labels}
            await self._objects.ensure(info, {"metadata": metadata, "spec": spec})
            return
        renewed = {"metadata": {"labels": labels}, "spec": spec}
        await self._objects.update(info, NAMESPACE, self._name, lambda current: merge_patch.apply(current, renewed))

    async def _ensure_tracking_config_map(self) -> None:
        """Records since when token use is tracked: the controller manager removes tokens in Secrets that nobody has
        used since.
        """
        info = require("v1", "configmaps")
        today = timestamps.format(self._clock.now())[:10]
        existing = self._objects.get(info, NAMESPACE, TRACKING_CONFIG_MAP)
        since = {"data": {"since": today}}
        if existing is None:
            await self._objects.ensure(
                info, {"metadata": {"name": TRACKING_CONFIG_MAP, "namespace": NAMESPACE}, **since}
            )
        elif timestamps.parse_or(f"{(existing.get('data') or {}).get('since')}T00:00:00Z", -1.0) < 0:
            await self._objects.update(
                info, NAMESPACE, TRACKING_CONFIG_MAP, lambda current: merge_patch.apply(current, since)
            )
