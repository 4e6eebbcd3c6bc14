"""The kinds of the Gateway API and the GatewayClass `skiff`, which a cluster has from its start.

`gateway_api.json` has a release of the standard channel, made by `api_data/gateway_api.py`. Definitions that somebody
else has brought, older or newer, stay as they are.
"""

import asyncio
import json
from pathlib import Path

from apimachinery import Obj
from apimachinery.errors import StatusError
from kubeclient.contracts.routes import GATEWAY_CONTROLLER
from kubeclient.rest import RestClient
from skiff.cluster.addons.manifests import LABELS

GROUP = "gateway.networking.k8s.io"
CLASSES = f"/apis/{GROUP}/v1/gatewayclasses"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
#: An annotation of each definition: the release it is from.
RELEASE = f"{GROUP}/bundle-version"
CLASS = {
    "apiVersion": f"{GROUP}/v1",
    "kind": "GatewayClass",
    "metadata": {"name": "skiff", "labels": LABELS},
    "spec": {"controllerName": GATEWAY_CONTROLLER},
}
#: A new kind is served after a moment. Definitions that somebody else has brought may lack this one.
LOOKS, PAUSE_SECONDS = 50, 0.1


def objects() -> list[tuple[str, Obj]]:
    """The collection and body of each definition, then the policy against installing older ones over them."""
    found = []
    for body in json.loads(Path(__file__).with_suffix(".json").read_text()):
        body["metadata"]["labels"] = LABELS
        plural = f"{body['kind'].lower()}s".replace("policys", "policies")
        found.append((f"/apis/{body['apiVersion']}/{plural}", body))
    return found


def release() -> str:
    return str(objects()[0][1]["metadata"]["annotations"][RELEASE])


async def add(client: RestClient, before: str = "") -> int:
    """Creates what is missing. With the release that this cluster had `before`, it only brings our definitions up to
    date. Returns how many objects are new. Raises StatusError.
    """
    created, has_others = 0, False
    for collection, body in objects():
        path = f"{collection}/{body['metadata']['name']}"
        present = await client.find(path)
        if present is None:
            # The policy would keep others' definitions from changes that their authors want.
            if not before and (collection == DEFINITIONS or not has_others):
                await client.create(collection, body)
                created += 1
        elif not (kept := _our_release(present)):
            has_others = True
        elif kept == before:
            body["metadata"]["resourceVersion"] = present["metadata"]["resourceVersion"]
            await client.replace(path, body)
    for _ in range(0 if before else LOOKS):
        try:
            await client.create(CLASSES, CLASS)
            return created + 1
        except StatusError as error:
            if error.code != 404:
                break
            await asyncio.sleep(PAUSE_SECONDS)
    return created


async def remove(client: RestClient) -> None:
    """Deletes our definitions, but none that has objects, and the policy."""
    for collection, body in reversed(objects()):
        path = f"{collection}/{body['metadata']['name']}"
        present = await client.find(path)
        if present is None or _our_release(present) != body["metadata"]["annotations"][RELEASE]:
            continue
        if collection == DEFINITIONS:
            spec = present["spec"]
            version = next(one["name"] for one in spec["versions"] if one["served"])
            if (await client.get(f"/apis/{GROUP}/{version}/{spec['names']['plural']}", {"limit": "1"}))["items"]:
                continue
        await client.delete(path)


def _our_release(present: Obj) -> str:
    """ "" if somebody else has created it. Who applies another release over ours changes this, and no labels."""
    meta = present["metadata"]
    is_ours = (meta.get("labels") or {}).items() >= LABELS.items()
    return str((meta.get("annotations") or {}).get(RELEASE, "")) if is_ours else ""
