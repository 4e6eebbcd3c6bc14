"""The proxy keeps a list of the apiservers for the other services of its node."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from kube_proxy.services.apiserver_endpoints import ApiServersFile
from kube_proxy.views import EndpointSlice, SliceEndpoint, SliceMeta
from kubeclient.informer import FIRST_DELAY, Informer
from kubeclient.rest import WatchEvent
from kubeclient.views import SlicePort
from tests.support.manual_clock import ManualClock
from tests.unit.kubeclient.memory_api import MemoryApi
from tests.unit.kubelet.event_loop import settled


def listing(*addresses: str, name: str = "kubernetes", namespace: str = "default") -> EndpointSlice:
    return EndpointSlice(
        SliceMeta(name=name, namespace=namespace),
        endpoints=tuple(SliceEndpoint((address,)) for address in addresses),
        ports=[SlicePort(name="https", port=6443)],
    )


def test_file_tracks_live_apiservers(tmp_path: Path) -> None:
    path = tmp_path / "apiservers"
    note = ApiServersFile(path)
    note(None, listing("10.0.0.9", name="kubernetes", namespace="other"))
    note(None, listing("10.0.0.9", name="web"))
    assert not path.exists()
    note(None, listing("10.0.0.2", "10.0.0.1"))
    assert path.read_text() == "https://10.0.0.1:6443\nhttps://10.0.0.2:6443\n"
    note(None, listing("10.0.0.2", "fd00::3"))
    assert path.read_text() == "https://10.0.0.2:6443\nhttps://[fd00::3]:6443\n"


def test_last_list_is_kept_without_apiservers(tmp_path: Path) -> None:
    path = tmp_path / "apiservers"
    note = ApiServersFile(path)
    note(None, listing("10.0.0.1"))
    note(None, listing())
    note(listing("10.0.0.1"), None)
    assert path.read_text() == "https://10.0.0.1:6443\n"


@pytest.mark.odd_objects
async def test_a_list_that_could_not_be_written_is_written_later(tmp_path: Path) -> None:
    """The control plane nodes may not change again before the one that this node knows has failed."""
    path, clock = tmp_path / "apiservers", ManualClock()
    slices = Informer(MemoryApi().client(), "/apis/discovery.k8s.io/v1/endpointslices", EndpointSlice, clock)
    slices.add_handler(ApiServersFile(path))
    path.mkdir()
    slices.apply(WatchEvent("ADDED", msgspec.json.encode(listing("10.0.0.1"))))
    await settled()
    path.rmdir()
    clock.advance(FIRST_DELAY)
    await settled()
    assert path.read_text() == "https://10.0.0.1:6443\n"
