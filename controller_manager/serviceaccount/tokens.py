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
from component_base.rng import Rng, random_suffix
from controller_manager.views import MetadataOnlyObject, Namespace, Secret
from kubeclient.controller_runner import Controller
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import EMPTY_PLAN, Action, Create, Delete, Patch, Plan
from kubeclient.rest import MERGE_PATCH, RestClient
from kubeclient.views import Meta


class ServiceAccountsController(Controller):
    name = "serviceaccount"

    def __init__(self, informers: InformerFactory) -> None:
        self._namespaces = informers.informer_for("/api/v1/namespaces", Namespace)
        self._accounts = informers.informer_for("/api/v1/serviceaccounts", MetadataOnlyObject)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._namespaces.add_key_handler(enqueue)
        self._accounts.add_handler(lambda old, new: enqueue(old.metadata.namespace) if old and new is None else None)

    def reconcile(self, key: str, now: float) -> Plan:
        namespace = self._namespaces.get(key)
        if namespace is None or namespace.metadata.deletionTimestamp or self._accounts.get(f"{key}/default"):
            return EMPTY_PLAN
        account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default", "namespace": key}}
        return Plan([[Create(f"/api/v1/namespaces/{key}/serviceaccounts", account, ignore_exists=True)]])


SECRETS = "/api/v1/secrets"
TOKEN_TYPE = "kubernetes.io/service-account-token"
ACCOUNT_NAME_ANNOTATION = "kubernetes.io/service-account.name"
ACCOUNT_UID_ANNOTATION = "kubernetes.io/service-account.uid"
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
        auto_token_account: str,
    ) -> None:
        """`auto_token_account` is the ServiceAccount (NAMESPACE/NAME) that gets a Secret automatically, or ""."""
        self._client = client
        self._key = key
        self._root_ca = base64.b64encode(root_ca).decode()
        self._rng = rng
        self._auto_token_account = auto_token_account
        self._accounts = informers.informer_for("/api/v1/serviceaccounts", MetadataOnlyObject)
        self._secrets = informers.informer_for(SECRETS, Secret)
        self._secrets.add_index("account", _account_of)
        #: The names of deleted token Secrets, by their account.
        self._deleted_secrets: dict[str, set[str]] = {}
        #: Accounts that the apiserver has, and the watch has not shown yet.
        self._uncached_accounts: set[str] = set()

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._accounts.add_key_handler(enqueue)
        self._secrets.add_handler(self._on_secret)
        self._secrets.add_key_handler(enqueue, _account_of)

    def _on_secret(self, old: Secret | None, new: Secret | None) -> None:
        if old is not None and new is None:
            for key in _account_of(old):
                self._deleted_secrets.setdefault(key, set()).add(old.metadata.name)

    async def prepare(self, key: str) -> None:
        """Looks up the ServiceAccount in the apiserver before a token is deleted, since the informer may lag."""
        self._uncached_accounts.discard(key)
        account = self._accounts.get(key)
        if not all(_belongs_to(secret, account) for secret in self._secrets.by_index("account", key)):
            namespace, _, name = key.partition("/")
            # A list instead of a get, since the annotation may hold a name that is invalid in a URL path.
            accounts = (await self._client.get(f"/api/v1/namespaces/{namespace}/serviceaccounts"))["items"]
            cached_uid = account.metadata.uid if account is not None else None
            if any(item["metadata"]["name"] == name and item["metadata"]["uid"] != cached_uid for item in accounts):
                self._uncached_accounts.add(key)

    def reconcile(self, key: str, now: float) -> Plan:
        if key in self._uncached_accounts:  # a broken watch may miss the whole life of that account
            return Plan(requeue_after=ACCOUNT_GRACE_SECONDS)
        account = self._accounts.get(key)
        batch: list[Action] = []
        has_token = False
        wait = 0.0
        for secret in self._secrets.by_index("account", key):
            remaining = timestamps.parse_or(secret.metadata.creationTimestamp, now) + ACCOUNT_GRACE_SECONDS - now
            if account is None and remaining > 0:
                wait = max(wait, remaining)
            elif account is None or not _belongs_to(secret, account):
                batch.append(Delete(secret.metadata.path(SECRETS), secret.metadata.uid))
            else:
                has_token = True
                batch += self._populate_secret(secret, account.metadata)
        existing = {secret.metadata.name for secret in self._secrets.by_index("account", key)}
        if (
            deleted := self._deleted_secrets.pop(key, set()) - existing
        ) and account is not None:  # its `secrets` may name them
            removals = [{"$patch": "delete", "name": name} for name in sorted(deleted)]
            batch.append(Patch(account.metadata.path("/api/v1/serviceaccounts"), {"secrets": removals}))
        if account is not None and not has_token and account.metadata.deletionTimestamp is None:
            batch += self._create_auto_token(account.metadata)
        return Plan([batch], wait or None)

    def _create_auto_token(self, account: Meta) -> list[Action]:
        if f"{account.namespace}/{account.name}" != self._auto_token_account:
            return []
        name = f"{account.name}-token-{random_suffix(self._rng)}"
        secret_annotations = {ACCOUNT_NAME_ANNOTATION: account.name, ACCOUNT_UID_ANNOTATION: account.uid}
        meta = {"name": name, "namespace": account.namespace, "annotations": secret_annotations}
        type_fields = {"apiVersion": "v1", "kind": "Secret", "type": TOKEN_TYPE}
        body = {**type_fields, "metadata": meta, "data": self._secret_data(account, name)}
        return [Create(f"/api/v1/namespaces/{account.namespace}/secrets", body)]

    def _populate_secret(self, secret: Secret, account: Meta) -> list[Action]:
        required_keys = {"ca.crt", "namespace", "token"}
        is_complete = secret.data.get("ca.crt") == self._root_ca and required_keys <= secret.data.keys()
        if is_complete and secret.metadata.annotations.get(ACCOUNT_UID_ANNOTATION) == account.uid:
            return []
        data = self._secret_data(account, secret.metadata.name)
        if secret.data.get("token"):
            del data["token"]
        meta = {"uid": secret.metadata.uid, "annotations": {ACCOUNT_UID_ANNOTATION: account.uid}}
        return [Patch(secret.metadata.path(SECRETS), {"metadata": meta, "data": data}, MERGE_PATCH)]

    def _secret_data(self, account: Meta, secret_name: str) -> dict[str, str]:
        claims = {
            "iss": ISSUER,
            "kubernetes.io/serviceaccount/namespace": account.namespace,
            "kubernetes.io/serviceaccount/secret.name": secret_name,
            "kubernetes.io/serviceaccount/service-account.name": account.name,
            "kubernetes.io/serviceaccount/service-account.uid": account.uid,
            "sub": f"system:serviceaccount:{account.namespace}:{account.name}",
        }
        values = {"namespace": account.namespace, "token": jwt.sign(claims, self._key)}
        encoded = {name: base64.b64encode(text.encode()).decode() for name, text in values.items()}
        return {"ca.crt": self._root_ca, **encoded}


def _belongs_to(secret: Secret, account: MetadataOnlyObject | None) -> bool:
    return account is not None and secret.metadata.annotations.get(ACCOUNT_UID_ANNOTATION) in (
        None,
        "",
        account.metadata.uid,
    )


def _account_of(secret: Secret) -> list[str]:
    name = secret.metadata.annotations.get(ACCOUNT_NAME_ANNOTATION)
    return [f"{secret.metadata.namespace}/{name}"] if secret.type == TOKEN_TYPE and name else []
