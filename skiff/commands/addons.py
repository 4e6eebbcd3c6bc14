"""`skiff addons`: lists, enables and disables the built-in storage, load balancer, Ingress and Gateway add-ons."""

import asyncio
import os
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path

import click
import msgspec

from apimachinery import Obj
from component_base.clock import SystemClock
from kubeclient.contracts.routes import GATEWAY_CONTROLLER, INGRESS_CONTROLLER
from kubeclient.contracts.volumes import CLASSES as STORAGE_CLASSES
from kubeclient.rest import RestClient
from skiff.cluster.addons import bootstrap_objects, gateway_api
from skiff.cluster.addons.bootstrap_manifests import INGRESS_CLASSES
from skiff.cluster.config import settings
from skiff.cluster.config.settings import ClusterSettings, Layout
from skiff.cluster.host import preflight
from skiff.cluster.supervisor import launch
from skiff.commands.conventions import STATE_DIR, fail
from skiff.commands.token import call_api, require_control_plane
from skiff.ctl.printing.columns import print_table


@dataclass(frozen=True, slots=True)
class Addon:
    """A built-in add-on.

    It is enabled while `collection` has a class for which `is_builtin` is true. Without a `collection`, it is a
    controller that the settings toggle.
    """

    purpose: str
    collection: str = ""
    is_builtin: Callable[[Obj], bool] = lambda _: False
    add: Callable[[RestClient], Awaitable[int]] | None = None
    #: Removes what the classes needed.
    cleanup: Callable[[RestClient], Awaitable[None]] | None = None

    async def classes(self, client: RestClient) -> list[str]:
        listing = await client.find(self.collection) or {"items": []}  # the CRD may be missing
        return [item["metadata"]["name"] for item in listing["items"] if self.is_builtin(item)]

    async def remove(self, client: RestClient) -> list[str]:
        names = await self.classes(client)
        for name in names:
            await client.delete(f"{self.collection}/{name}")
        if self.cleanup is not None:
            await self.cleanup(client)
        return names


ADDONS = {
    "gateway": Addon(
        "Gateways of class `skiff`",
        gateway_api.CLASSES,
        lambda item: item["spec"]["controllerName"] == GATEWAY_CONTROLLER,
        gateway_api.install,
        gateway_api.remove,
    ),
    # Users may add more classes for it, such as `nginx`. While any exists, it binds ports 80 and 443 on the nodes.
    "ingress": Addon(
        "Ingresses of class `skiff`",
        INGRESS_CLASSES,
        lambda item: (item.get("spec") or {}).get("controller") == INGRESS_CONTROLLER,
        bootstrap_objects.add_ingress_class,
    ),
    "load-balancer": Addon("addresses for Services of type LoadBalancer"),
    "storage": Addon(
        "volumes of class `standard`",
        STORAGE_CLASSES,
        lambda item: item["metadata"]["name"] == "standard",
        bootstrap_objects.add_storage_class,
    ),
}
NAME = click.argument("name", type=click.Choice(list(ADDONS)))


@click.group(short_help="List, enable or disable built-in add-ons.")
def addons() -> None:
    """Manage the built-in storage, load balancer, Ingress and Gateway add-ons. Run this on a control-plane node."""


@addons.command("list")
@STATE_DIR
def list_addons(state_dir: Path) -> None:
    """List the add-ons and whether they are enabled."""
    layout, node = require_control_plane(state_dir)
    rows = []
    for name, addon in ADDONS.items():
        is_enabled = bool(call_api(layout, addon.classes)) if addon.collection else name not in node.disabled_addons
        rows.append((name, "enabled" if is_enabled else "disabled", addon.purpose))
    print_table([("NAME", "STATUS", "SERVES"), *rows])


@addons.command("enable")
@NAME
@STATE_DIR
def enable(name: str, state_dir: Path) -> None:
    """Enable an add-on."""
    layout, node = require_control_plane(state_dir)
    addon = ADDONS[name]
    if addon.add is not None:
        call_api(layout, addon.add)
    else:
        _set_disabled(layout, node, tuple(item for item in node.disabled_addons if item != name))
    click.echo(f"{name} is enabled.")


@addons.command("disable")
@NAME
@STATE_DIR
def disable(name: str, state_dir: Path) -> None:
    """Disable an add-on, for example to install your own. It stays disabled across `skiff up`."""
    layout, node = require_control_plane(state_dir)
    addon = ADDONS[name]
    if addon.collection:
        for item in call_api(layout, addon.remove):
            click.echo(f"Class {item} is deleted.")
    else:
        _set_disabled(layout, node, tuple(sorted({*node.disabled_addons, name})))
    click.echo(f"{name} is disabled; `skiff addons enable {name}` re-enables it.")


def _set_disabled(layout: Layout, node: ClusterSettings, disabled: tuple[str, ...]) -> None:
    """Changes this control-plane node's settings, and restarts the controller_manager if it runs."""
    if os.geteuid() != 0:
        fail(f"this needs root; run {preflight.sudo_command('addons')} …")
    if disabled == node.disabled_addons:
        return
    settings.save(layout.settings, msgspec.structs.replace(node, disabled_addons=disabled))
    if launch.supervisor_pid(layout):
        asyncio.run(launch.replace_supervisor(layout, SystemClock()))
