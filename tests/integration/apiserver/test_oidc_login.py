"""Signs in with OpenID Connect: a provider from a package over TLS, its tokens at an apiserver with both files of
configuration.
"""

from __future__ import annotations

import json
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import httpx
import pytest

from tests.integration.components import Certificates, start_apiserver, start_store

pytestmark = pytest.mark.slow
provider = pytest.importorskip("oidc_provider_mock", reason="`make setup` installs it")

JANE = {"email": "jane@example.com", "email_verified": True, "roles": ["devs", "admins"]}


@contextmanager
def serving(certificates: Certificates) -> Iterator[str]:
    """The URL of the provider."""
    from werkzeug.serving import make_server

    pair = str(certificates.directory / "apiserver.crt"), str(certificates.directory / "apiserver.key")
    app = provider.app(user_claims=[provider.User(sub="jane", claims=JANE)])
    server = make_server("localhost", 0, app, threaded=True, ssl_context=pair)
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    try:
        yield f"https://localhost:{server.server_port}"
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


def sign_in(url: str, authority: str) -> str:
    """What a login helper of kubectl does: the authorization code flow. Returns the ID token."""
    back = "http://localhost:8000/"
    requested = {"client_id": "kubectl", "redirect_uri": back, "response_type": "code", "scope": "openid email"}
    with httpx.Client(base_url=url, verify=ssl.create_default_context(cafile=authority)) as client:
        sent_back = client.post("/oauth2/authorize", params=requested, data={"sub": "jane"})
        code = parse_qs(urlsplit(sent_back.headers["location"]).query)["code"][0]
        form = {"grant_type": "authorization_code", "code": code, "redirect_uri": back}
        response = client.post("/oauth2/token", data=form, auth=("kubectl", "secret")).json()
        return str(response["id_token"])


def write(path: Path, kind: str, **fields: object) -> Path:
    path.write_text(json.dumps({"apiVersion": "apiserver.config.k8s.io/v1", "kind": kind, **fields}))
    return path


@pytest.mark.filterwarnings("ignore::DeprecationWarning")  # the provider uses old parts of its library
def test_sign_in(tmp_path: Path) -> None:
    certificates = Certificates.create(tmp_path / "pki")
    ca = certificates.directory / "ca.crt"
    with serving(certificates) as url:
        issuer = {"url": url, "audiences": ["kubectl"], "certificateAuthority": ca.read_text()}
        mappings = {
            "username": {"claim": "email", "prefix": "oidc:"},
            "groups": {"expression": "dyn(claims.roles).map(role, 'oidc:' + role)"},
        }
        jwt = [{"issuer": issuer, "claimMappings": mappings}]
        open_paths = {"enabled": True, "conditions": [{"path": "/livez"}]}
        users = write(tmp_path / "users", "AuthenticationConfiguration", jwt=jwt, anonymous=open_paths)
        permissions = write(
            tmp_path / "rights", "AuthorizationConfiguration", authorizers=[{"type": "RBAC", "name": "rbac"}]
        )
        flags = (f"--authentication-config={users}", f"--authorization-config={permissions}")
        with (
            start_store(tmp_path) as store,
            start_apiserver(tmp_path, store.url, *flags, certificates=certificates) as server,
            server.anonymous() as api,
        ):
            assert api.get("/livez").status_code == 200
            assert api.get("/version").status_code == 401
            api.headers["authorization"] = f"Bearer {sign_in(url, str(ca))}"
            review = {"kind": "SelfSubjectReview", "apiVersion": "authentication.k8s.io/v1"}
            review_result = api.post("/apis/authentication.k8s.io/v1/selfsubjectreviews", json=review).json()
            user = review_result["status"]["userInfo"]
            assert user["username"] == "oidc:jane@example.com"
            assert user["groups"] == ["oidc:devs", "oidc:admins", "system:authenticated"]
            rejected = api.get("/api/v1/namespaces/default/secrets")
            assert rejected.status_code == 403
            assert 'User "oidc:jane@example.com" cannot list resource "secrets"' in rejected.json()["message"]
            binding = {
                "metadata": {"name": "oidc-devs", "namespace": "default"},
                "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "edit"},
                "subjects": [{"apiGroup": "rbac.authorization.k8s.io", "kind": "Group", "name": "oidc:devs"}],
            }
            with server.http() as admin:
                bindings = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings"
                assert admin.post(bindings, json=binding).status_code == 201
                assert admin.get(bindings).status_code == 200
            assert api.get("/api/v1/namespaces/default/secrets").status_code == 200
            api.headers["authorization"] += "x"
            assert api.get("/api/v1/namespaces/default/secrets").status_code == 401
