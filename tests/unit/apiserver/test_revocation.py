"""Which credentials the revocation list denies, at each place where the apiserver enforces it."""

import asyncio
from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from apimachinery.errors import StatusError
from apiserver.authn.chain import InvalidTokenError, TokenIdentity
from apiserver.authn.credential_guard import CredentialGuard
from apiserver.authn.revocation import RevocationCheckingAuthenticator, Revocations
from apiserver.interfaces import AuthorizationAttributes, User
from apiserver.storage.watch_cache import DELETED, MODIFIED
from contracts.revocations import NAME, NAMESPACE, SUPER_ADMIN, Revocation, RevocationList
from tests.unit.apiserver.memory_objects import MemoryObjects

CREDENTIAL_ID = "authentication.kubernetes.io/credential-id"
REVOKED = RevocationList(
    [
        Revocation("user", "jane", 2),
        Revocation("user", "jane", 1),
        Revocation("user", SUPER_ADMIN, 1),
        Revocation("certificate", "lost"),
        Revocation("certificate", "skiff:kubeconfig:lost"),
        Revocation("node-uid", "removed"),
    ]
)


def certificate(name: str, *groups: str, fingerprint: str = "other") -> User:
    return User(name, groups, "", {CREDENTIAL_ID: (f"X509SHA256={fingerprint}",)})


def token(name: str, node_uid: str) -> User:
    return User(name, (), "", {CREDENTIAL_ID: ("JTI=1",), "authentication.kubernetes.io/node-uid": (node_uid,)})


def event(key: str = f"{NAMESPACE}/{NAME}", kind: object = MODIFIED) -> Mock:
    return Mock(type=kind, entry=Mock(key=key, peek=lambda: {"data": {"damaged": "{", **REVOKED.data()}}))


def open_stream(revocations: Revocations, user: User) -> Mock:
    task = Mock(asyncio.Task)
    revocations.streams[task] = user
    return task


@pytest.mark.parametrize(
    ("user", "is_revoked"),
    [
        (certificate("jane", "dev"), True),
        (certificate("jane", "skiff:generation:1"), True),
        (certificate("jane", *REVOKED.groups_for("jane")), False),
        (certificate("joe", "skiff:kubeconfig:other"), False),
        (certificate("joe", "skiff:kubeconfig:lost"), True),
        (certificate("joe", fingerprint="lost"), True),
        (certificate(SUPER_ADMIN, fingerprint="lost"), False),
        (token("jane", "present"), False),
        (token("app", "removed"), True),
        *((entry.sample_user(), entry.subject != SUPER_ADMIN) for entry in REVOKED.entries),
    ],
)
async def test_requests_streams_and_reviews_agree(user: User, is_revoked: bool) -> None:
    revocations = Revocations()
    stream = open_stream(revocations, user)
    revocations.on_config_map(event())
    assert stream.cancel.called is is_revoked
    with pytest.raises(StatusError) if is_revoked else nullcontext():
        revocations.check(user)
    tokens = Mock(authenticate_token=AsyncMock(return_value=TokenIdentity(user)))
    with pytest.raises(InvalidTokenError) if is_revoked else nullcontext():
        await RevocationCheckingAuthenticator(tokens, revocations).authenticate_token("token", ())
    guard = CredentialGuard(revocations, MemoryObjects())
    assert bool(guard.denial(AuthorizationAttributes(user, "get", resource="secrets"))) is is_revoked


def test_only_the_config_map_in_kube_system_counts() -> None:
    revocations = Revocations()
    revocations.on_config_map(event())
    revocations.on_config_map(event(f"web/{NAME}", DELETED))
    assert revocations.current.revokes(certificate("jane"))
    revocations.on_config_map(event(kind=DELETED))
    assert not revocations.current.revokes(certificate("jane"))


def test_a_node_agent_reads_secrets_only_while_its_node_exists() -> None:
    revocations = Revocations()
    objects = MemoryObjects()
    objects.put("nodes", "n1")
    guard = CredentialGuard(revocations, objects)
    present, deleted = (User(f"system:node-agent:{node}", ("system:node-agents",)) for node in ("n1", "n2"))
    streams = [open_stream(revocations, user) for user in (present, deleted)]
    guard.on_node(event("n1"))
    guard.on_node(event("n2", DELETED))
    assert [stream.cancel.called for stream in streams] == [False, True]
    assert not guard.denial(AuthorizationAttributes(present, "list", resource="secrets"))
    assert guard.denial(AuthorizationAttributes(deleted, "list", resource="secrets"))
    assert not guard.denial(AuthorizationAttributes(deleted, "list", resource="services"))
