"""Deletes expired bootstrap tokens, and signs kube-public/cluster-info with the valid tokens.

The signatures (a detached JWS per token, in kubeadm's format) let a host that knows a token verify the cluster CA
without its hash. Both controllers are off by default, as in upstream.
"""

from collections.abc import Callable

from contracts.bootstrap_tokens import NAMESPACE, PREFIX, SECRET_TYPE, parse_token
from contracts.cluster_info import KUBECONFIG_KEY, SIGNATURE_PREFIX, signature
from controller_manager.views import ConfigMap, Secret
from kubeclient.controller_runner import Controller, ImperativeController
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import EMPTY_PLAN, Delete, Plan
from kubeclient.rest import RestClient

CLUSTER_INFO = "kube-public/cluster-info"
OFF_BY_DEFAULT = frozenset({"bootstrap-signer-controller", "token-cleaner-controller"})


def is_bootstrap_token(secret: Secret) -> bool:
    return secret.type == SECRET_TYPE and secret.metadata.namespace == NAMESPACE


class TokenCleaner(Controller):
    """Deletes the Secrets of expired bootstrap tokens."""

    name = "tokencleaner"

    def __init__(self, informers: InformerFactory) -> None:
        self._secrets = informers.informer_for("/api/v1/secrets", Secret)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._secrets.add_key_handler(
            enqueue, lambda secret: [secret.metadata.key] if is_bootstrap_token(secret) else []
        )

    def reconcile(self, key: str, now: float) -> Plan:
        secret = self._secrets.get(key)
        expires_at = parse_token(secret.data).expires if secret is not None and is_bootstrap_token(secret) else None
        if secret is None or expires_at is None:
            return EMPTY_PLAN
        if expires_at > now:
            return Plan(requeue_after=expires_at - now)
        path = secret.metadata.path(self._secrets.path)
        return Plan([[Delete(path, secret.metadata.uid, secret.metadata.resourceVersion)]])


class BootstrapSigner(ImperativeController):
    """Maintains a signature in the cluster-info ConfigMap for each bootstrap token with the signing usage."""

    name = "bootstrapsigner"

    def __init__(self, informers: InformerFactory, client: RestClient) -> None:
        self._secrets = informers.informer_for("/api/v1/secrets", Secret)
        self._config_maps = informers.informer_for("/api/v1/configmaps", ConfigMap, CLUSTER_INFO.partition("/")[2])
        self._client = client

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._secrets.add_key_handler(enqueue, lambda secret: [CLUSTER_INFO] if is_bootstrap_token(secret) else [])
        self._config_maps.add_key_handler(
            enqueue, lambda config_map: [CLUSTER_INFO] if config_map.metadata.key == CLUSTER_INFO else []
        )

    async def sync(self, key: str, now: float) -> float | None:
        cluster_info = self._config_maps.get(key)
        if cluster_info is None or KUBECONFIG_KEY not in cluster_info.data:
            return None
        content = cluster_info.data[KUBECONFIG_KEY]
        signatures = dict[str, str]()
        expirations = list[float]()
        for secret in filter(is_bootstrap_token, self._secrets.values()):
            token = parse_token(secret.data)
            name_matches = secret.metadata.name == PREFIX + token.identifier
            if "signing" not in token.usages or not name_matches or not token.secret or token.is_expired(now):
                continue
            signatures[SIGNATURE_PREFIX + token.identifier] = signature(content, token.identifier, token.secret)
            expirations += [token.expires] if token.expires is not None else []
        if signatures != {key: text for key, text in cluster_info.data.items() if key.startswith(SIGNATURE_PREFIX)}:
            path = cluster_info.metadata.path(self._config_maps.path)
            # Replaces the whole object, since this controller's Role only allows `update`. Retried after a conflict.
            current = await self._client.get(path)
            other_data = {k: v for k, v in (current.get("data") or {}).items() if not k.startswith(SIGNATURE_PREFIX)}
            if other_data.get(KUBECONFIG_KEY) != content:
                return None  # the cache will show the change soon
            await self._client.replace(path, {**current, "data": {**other_data, **signatures}})
        return min(expirations) - now if expirations else None
