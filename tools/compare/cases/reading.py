"""Lists with selectors, pages and tables, and watches, of a few objects of each kind."""

import random
from urllib.parse import urlencode

from kubeclient.rest import MERGE_PATCH
from tools.compare import bodies
from tools.compare.bodies import KINDS, NAMESPACE, SERVER_CONFIG_GROUPS
from tools.compare.cases import Case
from tools.compare.cases.objects import ACCEPTS
from tools.compare.exchange import ComparedRequest

_MORE_LABELS = (
    "", "app=web", "app!=web", "n in (0,1)", "n notin (0)", "n", "!n", "n>0", "n<1", "n=0,app=web", "none", "a=b=c",
    "n in ()", "n>x", "app==web", "app in (web", "-", "é", "n=", "x/y/z",
)  # fmt: skip
_FIELDS = (
    "", "metadata.name=@", "metadata.name!=@", "metadata.namespace=compare", "metadata.namespace!=compare", "a=b",
    "spec.x=y", "status.phase=Active", "status.phase!=Active", "spec.nodeName=", "type=example.org/keys",
    "metadata.name==@", "metadata.name", "metadata.name=@,metadata.namespace=compare", "spec.unschedulable=true",
    "involvedObject.kind=Pod", "reason=Pulled", "\\",
)  # fmt: skip
_LIST_OPTIONS = (
    {"limit": "1"}, {"limit": "2"}, {"limit": "-1"}, {"limit": "x"}, {"resourceVersion": "0"}, {"resourceVersion": "x"},
    {"resourceVersion": "@first.resourceVersion@", "resourceVersionMatch": "Exact"},
    {"resourceVersion": "@first.resourceVersion@", "resourceVersionMatch": "NotOlderThan"},
    {"resourceVersionMatch": "Exact"}, {"continue": "x"}, {"resourceVersion": "0", "resourceVersionMatch": "Exact"},
    {"limit": "1", "resourceVersion": "@first.resourceVersion@"}, {"timeoutSeconds": "x"}, {"pretty": "true"},
    {"includeObject": "None"}, {"includeObject": "Object"}, {"includeObject": "Metadata", "limit": "2"},
)  # fmt: skip
_WATCH_OPTIONS: tuple[dict[str, str], ...] = (
    {}, {}, {"allowWatchBookmarks": "true"}, {"includeObject": "Object"}, {"includeObject": "None"},
    {"sendInitialEvents": "true", "allowWatchBookmarks": "true", "resourceVersionMatch": "NotOlderThan"},
)  # fmt: skip
_TYPES = (
    *ACCEPTS,
    "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io",
    "text/html",
    "application/json;as=Table;v=v1beta1;g=meta.k8s.io",
)


def make(rng: random.Random, number: int) -> Case:
    info = KINDS[number % len(KINDS)]
    path = info.path(NAMESPACE)
    label = f"case=c{number}"
    steps = []
    names = [bodies.object_name(info, 100_000 + 5 * number + index) for index in range(3)]
    for index, name in enumerate(names):
        obj = bodies.valid_object(rng, info, name)
        obj["metadata"]["labels"] = {"case": f"c{number}", "app": rng.choice(("web", "db")), "n": str(index)}
        steps.append(ComparedRequest("POST", path, obj, save_as="first" if index == 0 else ""))
    for _ in range(8):
        selector = ",".join(part for part in (label, rng.choice(_MORE_LABELS)) if part)
        query = {"labelSelector": selector}
        if rng.random() < 0.4:
            query["fieldSelector"] = rng.choice(_FIELDS).replace("@", names[0])
        if rng.random() < 0.5:
            query |= rng.choice(_LIST_OPTIONS)
        steps.append(ComparedRequest("GET", _url(path, query), accept=rng.choice(_TYPES), save_as="page"))
        if "limit" in query:
            next_page = {"labelSelector": selector, "limit": "1", "continue": "@page.continue@"}
            steps.append(ComparedRequest("GET", _url(path, next_page), save_as="page"))
    change = {"metadata": {"labels": {"app": rng.choice(("web", "db", None))}}}
    dry = "?dryRun=All" if info.group in SERVER_CONFIG_GROUPS else ""
    steps.append(ComparedRequest("PATCH", f"{info.path(NAMESPACE, names[0])}{dry}", change, MERGE_PATCH))
    delete_options = {"gracePeriodSeconds": 0, "propagationPolicy": "Background"}
    steps += [ComparedRequest("DELETE", info.path(NAMESPACE, name), delete_options) for name in names]
    watch = {"watch": "1", "resourceVersion": "@first.resourceVersion@", "timeoutSeconds": "2"}
    stepwise = bodies.is_stepwise(info)
    watch |= rng.choice(_WATCH_OPTIONS)
    watch["labelSelector"] = label if rng.random() < 0.6 else f"{label},app=web"
    last = ComparedRequest("GET", _url(path, watch), accept=rng.choice(ACCEPTS), until=names[-1], stepwise=stepwise)
    return Case(info.kind, [*steps, last])


def _url(path: str, query: dict[str, str]) -> str:
    return f"{path}?{urlencode(query, safe='@')}"
