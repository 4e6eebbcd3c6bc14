"""Documents of a new cluster: discovery, the initial objects, and other pages."""

import random

from kinds.resources import GROUP_VERSIONS
from tools.compare.bodies import SERVED
from tools.compare.cases import Case
from tools.compare.cases.objects import ACCEPTS
from tools.compare.exchange import ComparedRequest

_DISCOVERY = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
_PAGES = (
    "/", "/api", "/apis", "/apis/apps", "/apis/none.example", "/apis/apps/v9", "/api/v1/nothing", "/healthz",
    "/livez", "/readyz", "/nothing", "/api/v1/namespaces/none/pods/x", "/api/v1/namespaces/compare/pods/x/nothing",
    "/openid/v1/jwks", "/api/v1/watch/pods/x/y/z",
)  # fmt: skip


def make(rng: random.Random, number: int) -> Case:
    """The first cases read each document once; later ones request it in other forms."""
    documents = [(page, "application/json") for page in _PAGES]
    documents += [("/api", _DISCOVERY), ("/apis", _DISCOVERY)]
    versions = [
        f"apis/{group_version.api_version}" if group_version.group else f"api/{group_version.version}"
        for group_version in GROUP_VERSIONS
    ]
    documents += [(f"/{version}", "application/json") for version in versions]
    lists = [info.path() for info in SERVED if "list" in info.verbs]
    documents += [(path, rng.choice(ACCEPTS)) for path in lists] + [(path, "application/json") for path in lists]
    path, accept = documents[number % len(documents)]
    return Case("documents", [ComparedRequest(rng.choice(("GET", "GET", "GET", "HEAD")), path, accept=accept)])
