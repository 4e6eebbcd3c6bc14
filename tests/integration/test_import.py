"""`skiff import` on the recording of what upstream's apiserver stored."""

import base64
import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from apimachinery import Obj
from apiserver.encryption.offline import OfflineCodec
from etcd_raft.entry import write_snapshot
from skiff.__main__ import root
from skiff.cluster_import import import_phases
from skiff.errors import CommandError
from skiff.node.config import node_state, settings
from skiff.node.config.settings import Layout
from skiff.operations import file_move_journal
from skiff.restore.node import etcd_snapshot
from tests.support.waiting import eventually
from tools.compare.stored import RECORDING


def converted_resources() -> dict[str, Obj]:
    """Returns a CRD whose conversion webhook is down, with objects in two versions, of which one is not served."""
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"size": {"type": "integer"}}}}
    webhook = {"conversionReviewVersions": ["v1"], "clientConfig": {"service": {"namespace": "a", "name": "b"}}}
    spec = {
        "group": "a.io",
        "scope": "Cluster",
        "names": {"kind": "Part", "plural": "parts"},
        "conversion": {"strategy": "Webhook", "webhook": webhook},
        "versions": [{"name": v, "served": v == "v2", "storage": v == "v2", "schema": schema} for v in ("v1", "v2")],
    }
    status = {
        "acceptedNames": {"kind": "Part", "listKind": "PartList", "plural": "parts", "singular": "part"},
        "storedVersions": ["v1", "v2"],
    }
    crd = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "spec": spec, "status": status}
    return {
        "apiextensions.k8s.io/customresourcedefinitions/parts.a.io": crd,
        **{f"a.io/parts/{v}": {"apiVersion": f"a.io/{v}", "kind": "Part", "size": 1} for v in ("v1", "v2")},
    }


@pytest.fixture
def context(tmp_path: Path) -> Iterator[import_phases.ImportContext]:
    records = map(json.loads, RECORDING.read_text().splitlines())
    values = {record["key"].encode(): base64.b64decode(record["value"]) for record in records}
    extra = converted_resources() | {"namespaces/kube-system": {"apiVersion": "v1", "kind": "Namespace"}}
    for key, body in extra.items():
        metadata = {"name": key.rpartition("/")[2], "uid": key, "creationTimestamp": "2020-01-01T00:00:00Z"}
        values[f"/registry/{key}".encode()] = json.dumps({**body, "metadata": metadata}).encode()
    write_snapshot(tmp_path / "snapshot.db", values)
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:  # a state directory must have a short path
        yield import_phases.ImportContext(
            file=tmp_path / "snapshot.db",
            layout=Layout.of(Path(directory, "state")),
            encryption_config=None,
            overrides={"node_name": "server"},
            review=lambda _: None,
            report=print,
        )


@pytest.mark.slow
def test_an_import_survives_an_interrupted_move_and_is_never_overwritten(
    context: import_phases.ImportContext, monkeypatch: pytest.MonkeyPatch
) -> None:
    layout = context.layout
    move = file_move_journal.move

    def fail_at_settings(source: Path, target: Path) -> None:
        if target == layout.settings:
            raise KeyboardInterrupt
        move(source, target)

    monkeypatch.setattr(file_move_journal, "move", fail_at_settings)
    with pytest.raises(KeyboardInterrupt):
        import_phases.run(context)
    monkeypatch.undo()
    with pytest.raises(CommandError, match="run `skiff import` to complete"):
        file_move_journal.check_finished(layout)
    assert import_phases.complete_interrupted(layout, print) == str(context.file)
    assert settings.require(layout).import_pending
    assert node_state.has_datastore(layout)
    assert not context.summary.unreadable
    assert {"Widget.example.com compare/first", "Part.a.io v1", "Part.a.io v2"} <= set(context.summary.imported)
    with pytest.raises(CommandError, match=r"never overwrites.*--dry-run.*skiff delete"):
        import_phases.run(context)
    node_state.update(layout, cluster_id="namespaces/kube-system")
    with pytest.raises(CommandError, match="`skiff import` creates"):
        etcd_snapshot.as_backup(context.file, layout, context.file.parent)


@pytest.mark.long
def test_a_lost_field_fails_the_import(context: import_phases.ImportContext, monkeypatch: pytest.MonkeyPatch) -> None:
    encode = OfflineCodec.encode

    def lose_size(codec: OfflineCodec, key: bytes, obj: dict[str, Any]) -> bytes:
        return encode(codec, key, {name: value for name, value in obj.items() if name != "size"})

    monkeypatch.setattr(OfflineCodec, "encode", lose_size)
    with pytest.raises(CommandError, match=r"Part\.a\.io v1 differs in \.size"):
        import_phases.run(context)
    assert not context.layout.state.exists()


@pytest.mark.long
@pytest.mark.root
def test_a_killed_import_leaves_no_cluster_and_can_be_repeated(context: import_phases.ImportContext) -> None:
    layout = context.layout
    command = [sys.executable, "-m", "skiff", "import", str(context.file), "--yes", f"--state-dir={layout.state}"]
    for stop in (subprocess.Popen.terminate, subprocess.Popen.kill):
        assert not layout.state.exists()
        with subprocess.Popen(command) as process:
            eventually(lambda: any(layout.restore_staging.glob("*/state/log/apiserver.log")), seconds=120)
            stop(process)
    assert list(layout.state.iterdir()) == [layout.restore_staging]
    with pytest.raises(CommandError, match=r"an import to .* was interrupted"):
        file_move_journal.check_finished(layout)
    subprocess.run(command, check=True)
    file_move_journal.check_finished(layout)


@pytest.mark.parametrize(("value", "shown"), [("flannel", "cni"), ("", "''")])
def test_disable_overrides_the_detected_addons(context: import_phases.ImportContext, value: str, shown: str) -> None:
    flags = "--dry-run", "--node-name=server", f"--state-dir={context.layout.state}", f"--disable={value}"
    result = CliRunner().invoke(root, ["import", str(context.file), *flags])
    assert f"--disable={shown}  (from the command line)" in result.output
