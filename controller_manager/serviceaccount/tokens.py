"""The ServiceAccount `default` of every namespace, so that every pod has an identity; and the tokens in Secrets of type
kubernetes.io/service-account-token, which are deleted together with their account.

Such tokens do not expire.

Since 1.24, upstream creates no such Secrets by itself. With --classic-tokens, the `default` account of kube-system
gets one, called `default-token-…`, so that older instructions for bearer tokens still work; see README.
"""

import base64
from collections.abc import Callable

from apimachinery import timestamps
from component_base import jwt
from component_base.rng import Rng, suffix
from controller_manager.views import AnyObject, Namespace, Secret
from kubeclient.informer import InformerFactory
from kubeclient.plan import NOTHING, Action, Create, Delete, Patch, Plan
from kubeclient.rest import MERGE, RestClient
from kubeclient.runner import Controller
from kubeclient.views import Meta


class ServiceAccountsController(Controller):
    name = "serviceaccount"

    def __init__(self, informers: InformerFactory) -> None:
        self._namespaces = informers.of("/api/v1/namespaces", Namespace)
        self._accounts = informers.of("/api/v1/serviceaccounts", AnyObject)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._namespaces.add_key_handler(enqueue)
        self._accounts.add_handler(lambda old, new: enqueue(old.metadata.namespace) if old and new is None else None)

    def reconcile(self, key: str, now: float) -> Plan:
        namespace = self._namespaces.get(key)
        if namespace is None or namespace.metadata.deletionTimestamp or self._accounts.get(f"{key}/default"):
            return NOTHING
        account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default", "namespace": key}}
        return Plan([[Create(f"/api/v1/namespaces/{key}/serviceaccounts", account, exists_is_fine=True)]])


SECRETS = "/api/v1/secrets"
TOKEN_TYPE = "kubernetes.io/service-account-token"
ACCOUNT_NAME = "kubernetes.io/service-account.name"
ACCOUNT_UID = "kubernetes.io/service-account.uid"
ISSUER = "kubernetes/serviceaccount"
#: A manifest often has an account and its Secret, which may be seen here before the account.
ACCOUNT_GRACE_SECONDS = 10.0


class TokensController(Controller):
    """Populates service-account-token Secrets, and deletes them with their ServiceAccount."""

    name = "serviceaccount-token"

    def __init__(
        self,
        informers: InformerFactory,
        client: RestClient,
        key: jwt.PrivateKey,
        root_ca: bytes,
        rng: Rng,
        with_token: str,
    ) -> None:
        """`auto_token_account` is the ServiceAccount (NAMESPACE/NAME) that gets a Secret automatically, or ""."""
        self._client, self._key = client, key
        self._root_ca = base64.b64encode(root_ca).decode()
        self._rng = rng
        self._with_token = with_token
        self._accounts = informers.of("/api/v1/serviceaccounts", AnyObject)
        self._secrets = informers.of(SECRETS, Secret)
        self._secrets.add_index("account", _account_of)
        #: The names of deleted token Secrets, by their account.
        self._gone: dict[str, set[str]] = {}
        #: Accounts that the apiserver has, and the watch has not shown yet.
        self._unseen: set[str] = set()

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._accounts.add_key_handler(enqueue)
        self._secrets.add_handler(self._on_secret)
        self._secrets.add_key_handler(enqueue, _account_of)

    def _on_secret(self, old: Secret | None, new: Secret | None) -> None:
        if old is not None and new is None:
            for key in _account_of(old):
                self._gone.setdefault(key, set()).add(old.metadata.name)

    async def prepare(self, key: str) -> None:
        """Looks up the ServiceAccount in the apiserver before a token is deleted, since the informer may lag."""
        self._unseen.discard(key)
        account = self._accounts.get(key)
        if not all(_belongs(secret, account) for secret in self._secrets.indexed("account", key)):
            namespace, _, name = key.partition("/")
            # A list instead of a get, since the annotation may hold a name that is invalid in a URL path.
            listed = (await self._client.get(f"/api/v1/namespaces/{namespace}/serviceaccounts"))["items"]
            shown = account.metadata.uid if account is not None else None
            if any(one["metadata"]["name"] == name and one["metadata"]["uid"] != shown for one in listed):
                self._unseen.add(key)

    def reconcile(self, key: str, now: float) -> Plan:
        if key in self._unseen:  # a broken watch may miss the whole life of that account
            return Plan(requeue_after=ACCOUNT_GRACE_SECONDS)
        account = self._accounts.get(key)
        batch: list[Action] = []
        has_one, wait = False, 0.0
        for secret in self._secrets.indexed("account", key):
            left = timestamps.parse_or(secret.metadata.creationTimestamp, now) + ACCOUNT_GRACE_SECONDS - now
            if account is None and left > 0:
                wait = max(wait, left)
            elif account is None or not _belongs(secret, account):
                batch.append(Delete(secret.metadata.path(SECRETS), secret.metadata.uid))
            else:
                has_one = True
                batch += self._filled(secret, account.metadata)
        present = {secret.metadata.name for secret in self._secrets.indexed("account", key)}
        if (gone := self._gone.pop(key, set()) - present) and account is not None:  # its `secrets` may name them
            lost = [{"$patch": "delete", "name": name} for name in sorted(gone)]
            batch.append(Patch(account.metadata.path("/api/v1/serviceaccounts"), {"secrets": lost}))
        if account is not None and not has_one and account.metadata.deletionTimestamp is None:
            batch += self._first(account.metadata)
        return Plan([batch], wait or None)

    def _first(self, account: Meta) -> list[Action]:
        if f"{account.namespace}/{account.name}" != self._with_token:
            return []
        name = f"{account.name}-token-{suffix(self._rng)}"
        notes = {ACCOUNT_NAME: account.name, ACCOUNT_UID: account.uid}
        meta = {"name": name, "namespace": account.namespace, "annotations": notes}
        kind = {"apiVersion": "v1", "kind": "Secret", "type": TOKEN_TYPE}
        body = {**kind, "metadata": meta, "data": self._content(account, name)}
        return [Create(f"/api/v1/namespaces/{account.namespace}/secrets", body)]

    def _filled(self, secret: Secret, account: Meta) -> list[Action]:
        wanted = {"ca.crt", "namespace", "token"}
        current = secret.data.get("ca.crt") == self._root_ca and wanted <= secret.data.keys()
        if current and secret.metadata.annotations.get(ACCOUNT_UID) == account.uid:
            return []
        content = self._content(account, secret.metadata.name)
        if secret.data.get("token"):
            del content["token"]
        meta = {"uid": secret.metadata.uid, "annotations": {ACCOUNT_UID: account.uid}}
        return [Patch(secret.metadata.path(SECRETS), {"metadata": meta, "data": content}, MERGE)]

    def _content(self, account: Meta, secret_name: str) -> dict[str, str]:
        claims = {
            "iss": ISSUER,
            "kubernetes.io/serviceaccount/namespace": account.namespace,
            "kubernetes.io/serviceaccount/secret.name": secret_name,
            "kubernetes.io/serviceaccount/service-account.name": account.name,
            "kubernetes.io/serviceaccount/service-account.uid": account.uid,
            "sub": f"system:serviceaccount:{account.namespace}:{account.name}",
        }
        texts = {"namespace": account.namespace, "token": jwt.sign(claims, self._key)}
        coded = {name: base64.b64encode(text.encode()).decode() for name, text in texts.items()}
        return {"ca.crt": self._root_ca, **coded}


def _belongs(secret: Secret, account: AnyObject | None) -> bool:
    return account is not None and secret.metadata.annotations.get(ACCOUNT_UID) in (None, "", account.metadata.uid)


def _account_of(secret: Secret) -> list[str]:
    name = secret.metadata.annotations.get(ACCOUNT_NAME)
    return [f"{secret.metadata.namespace}/{name}"] if secret.type == TOKEN_TYPE and name else []
