"""Deletes expired bootstrap tokens, and signs kube-public/cluster-info with the valid tokens.

The signatures (a detached JWS per token, in kubeadm's format) let a host that knows a token verify the cluster CA
without its hash. Both controllers are off by default, as in upstream.
"""

from collections.abc import Callable

from controller_manager.views import ConfigMap, Secret
from kubeclient.contracts.bootstrap_tokens import NAMESPACE, PREFIX, SECRET_TYPE, read
from kubeclient.contracts.cluster_info import CONTENT, SIGNATURE_PREFIX, signature
from kubeclient.informer import InformerFactory
from kubeclient.plan import NOTHING, Delete, Plan
from kubeclient.rest import RestClient
from kubeclient.runner import Controller, ImperativeController

CLUSTER_INFO = "kube-public/cluster-info"
OFF_BY_DEFAULT = frozenset({"bootstrap-signer-controller", "token-cleaner-controller"})


def is_token(secret: Secret) -> bool:
    return secret.type == SECRET_TYPE and secret.metadata.namespace == NAMESPACE


class TokenCleaner(Controller):
    """Deletes the Secrets of expired bootstrap tokens."""

    name = "tokencleaner"

    def __init__(self, informers: InformerFactory) -> None:
        self._secrets = informers.of("/api/v1/secrets", Secret)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._secrets.add_key_handler(enqueue, lambda one: [one.metadata.key] if is_token(one) else [])

    def reconcile(self, key: str, now: float) -> Plan:
        secret = self._secrets.get(key)
        end = read(secret.data).expires if secret is not None and is_token(secret) else None
        if secret is None or end is None:
            return NOTHING
        if end > now:
            return Plan(requeue_after=end - now)
        path = secret.metadata.path(self._secrets.path)
        return Plan([[Delete(path, secret.metadata.uid, secret.metadata.resourceVersion)]])


class BootstrapSigner(ImperativeController):
    """Maintains a signature in the cluster-info ConfigMap for each bootstrap token with the signing usage."""

    name = "bootstrapsigner"

    def __init__(self, informers: InformerFactory, client: RestClient) -> None:
        self._secrets = informers.of("/api/v1/secrets", Secret)
        self._maps = informers.of("/api/v1/configmaps", ConfigMap, CLUSTER_INFO.partition("/")[2])
        self._client = client

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._secrets.add_key_handler(enqueue, lambda one: [CLUSTER_INFO] if is_token(one) else [])
        self._maps.add_key_handler(enqueue, lambda one: [CLUSTER_INFO] if one.metadata.key == CLUSTER_INFO else [])

    async def sync(self, key: str, now: float) -> float | None:
        found = self._maps.get(key)
        if found is None or CONTENT not in found.data:
            return None
        content, wanted, ends = found.data[CONTENT], dict[str, str](), list[float]()
        for secret in filter(is_token, self._secrets.values()):
            token = read(secret.data)
            is_named = secret.metadata.name == PREFIX + token.identifier
            if "signing" not in token.usages or not is_named or not token.secret or token.is_over(now):
                continue
            wanted[SIGNATURE_PREFIX + token.identifier] = signature(content, token.identifier, token.secret)
            ends += [token.expires] if token.expires is not None else []
        if wanted != {key: text for key, text in found.data.items() if key.startswith(SIGNATURE_PREFIX)}:
            path = found.metadata.path(self._maps.path)
            # Replaces the whole object, since this controller's Role only allows `update`. Retried after a conflict.
            current = await self._client.get(path)
            rest = {k: v for k, v in (current.get("data") or {}).items() if not k.startswith(SIGNATURE_PREFIX)}
            if rest.get(CONTENT) != content:
                return None  # the cache will show the change soon
            await self._client.replace(path, {**current, "data": {**rest, **wanted}})
        return min(ends) - now if ends else None
