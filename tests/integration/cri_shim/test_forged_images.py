"""A pulled image that has another image's ID changes nothing for that image."""

import gzip
import json
import re
import shutil
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import pytest_asyncio

from component_base.http2.channel import Http2Channel
from component_base.rpc import RpcError
from contracts.rollbacks import rollback_tag
from cri_shim.containerd_client import ContainerdClient
from cri_shim.images.content_store import DIFF, chain_ids
from cri_shim.images.dockerfile_build import BuildahImageBuilder, ImageBuildError
from cri_shim.images.image_build import (
    INDEX_TYPE,
    LAYER_TYPE,
    MANIFEST_TYPE,
    BuiltImage,
    blob_path,
    encode_json,
    encode_manifest,
    sha256_digest,
)
from cri_shim.images.image_store import ImageStore, open_images
from skiff.backup import images as saved_images
from skiff_pb.cri import runtime_pb2 as cri
from skiff_pb.images import shared_pb2 as shared
from tests.integration.cri_shim.node import Node
from tests.integration.cri_shim.registry import Registry, push_manifest, started_registry
from tests.integration.cri_shim.test_images import image_status, pull, run_once, unmount_below
from tests.support.forged_images import (
    MARKER_LAYER,
    image_id,
    last_layer,
    pulled_names,
    runnable_image,
    store_unverified,
    with_last_layer,
    write_layout,
)
from tests.support.waiting import until

pytestmark = [
    pytest.mark.root,
    pytest.mark.asyncio(loop_scope="session"),
    pytest.mark.skipif(shutil.which("docker-registry") is None, reason="docker-registry is not installed"),
    pytest.mark.not_on_docker("Docker has its own image store"),
]
needs_buildah = pytest.mark.skipif(shutil.which("buildah") is None, reason="this host has no buildah")
GZIP = f"{LAYER_TYPE}+gzip"


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def registry() -> AsyncIterator[Registry]:
    async with started_registry() as started:
        yield started


@pytest_asyncio.fixture(loop_scope="session")
async def store(shim: Node) -> AsyncIterator[ImageStore]:
    """Afterwards, the images that the test has added are removed."""
    async with open_images(f"unix://{shim.containerd_socket}") as images:
        before = {image.id for image in await images.all()}
        yield images
        for image in await images.all():
            if image.id not in before:
                await images.remove(image.id)


@pytest_asyncio.fixture(loop_scope="session")
async def victim(store: ImageStore) -> BuiltImage:
    """Its name sorts after those of the loopback registry."""
    image = runnable_image("mine:1")
    await store.load_built(image)
    return image


async def push_and_pull(shim: Node, registry: Registry, image: BuiltImage) -> str:
    await registry.push(image, "tenant", "1")
    await pull(shim, name := f"{registry.address}/tenant:1")
    return name


async def served_to_other_nodes(shim: Node, name: str) -> str:
    channel = Http2Channel(f"unix://{shim.socket}")
    service = shared.DESCRIPTOR.services_by_name["SharedImages"]
    try:
        responses: list[Any] = [each async for each in channel.stream(service, "Read", shared.ReadRequest(image=name))]
    finally:
        await channel.close()
    return str(json.loads(responses[0].data)["digest"])


async def reported_image(shim: Node, image: str, name: str) -> str:
    """Returns the imageID of a container that is created as a kubelet does it."""
    sandbox = await shim.sandbox(pod := shim.pod_config())
    config = shim.container_config([])
    config.image.CopyFrom(cri.ImageSpec(image=image, user_specified_image=name))
    status = await shim.status(await shim.create(sandbox, pod, config))
    await shim.remove(sandbox)
    return status.image_ref


def layout_of(shim: Node, directory: Path = Path()) -> Any:
    root = shim.directory / "root"
    return SimpleNamespace(containerd_socket=shim.containerd_socket, containerd_root=root, restored_images=directory)


async def export(shim: Node, directory: Path) -> None:
    entries, _ = await saved_images.local_images(layout_of(shim))
    assert saved_images.export(entries, layout_of(shim), directory) == []


async def backed_up(shim: Node, name: str) -> list[str]:
    entries, _ = await saved_images.local_images(layout_of(shim))
    return [entry["digest"] for entry in entries if name in entry["annotations"].values()]


async def build_on(
    shim: Node, store: ImageStore, directory: Path, base: str, tag: str = "derived:1", setting: str = ""
) -> None:
    (context := directory / "context").mkdir(exist_ok=True)
    (context / "Dockerfile").write_text(f"FROM {base}\n{setting}\nCOPY Dockerfile /")
    builder = BuildahImageBuilder(directory / "builds", directory / "run", shim.directory / "root", {})
    try:
        await builder.build(store, [tag], context / "Dockerfile", str(context), [])
    finally:
        unmount_below(directory)


@pytest.mark.parametrize("variant", ["other files", "compressed", "no archive", "wrong media type", "in an index"])
async def test_a_pull_with_other_layers_is_rejected(
    shim: Node, registry: Registry, victim: BuiltImage, variant: str
) -> None:
    forged = {
        "compressed": with_last_layer(victim, gzip.compress(MARKER_LAYER), GZIP),
        "no archive": with_last_layer(victim, b"marker"),
        "wrong media type": with_last_layer(victim, gzip.compress(last_layer(victim), mtime=0)),
    }.get(variant, with_last_layer(victim))
    if variant == "wrong media type":  # this verifies the same blob, but as a compressed one
        await push_and_pull(shim, registry, with_last_layer(victim, last_layer(forged), GZIP))
    await registry.push(forged, "forged", "1")
    if variant == "in an index":
        entry = {"mediaType": MANIFEST_TYPE, "digest": forged.manifest_digest, "size": len(forged.manifest)}
        index = encode_json({"schemaVersion": 2, "mediaType": INDEX_TYPE, "manifests": [entry]})
        async with registry.client() as client:
            await push_manifest(client, "forged", "1", index, INDEX_TYPE)
    for _ in range(2):  # the first attempt leaves its blobs behind
        with pytest.raises(RpcError) as rejected:
            await pull(shim, f"{registry.address}/forged:1")
        assert sha256_digest(last_layer(victim)) not in rejected.value.message
    assert await image_status(shim, f"{registry.address}/forged:1") is None
    assert await shim.strays() == []


async def test_a_chain_id_is_no_diff_id(shim: Node, registry: Registry, victim: BuiltImage) -> None:
    diff_ids = json.loads(victim.blobs[image_id(victim)])["rootfs"]["diff_ids"]
    blob = " ".join(diff_ids).encode()
    config = encode_json({"rootfs": {"type": "layers", "diff_ids": chain_ids(diff_ids)[-1:]}})
    manifest = encode_manifest(config, [{"mediaType": LAYER_TYPE, "digest": sha256_digest(blob), "size": len(blob)}])
    image = BuiltImage("", sha256_digest(manifest), manifest, {sha256_digest(data): data for data in (blob, config)})
    with pytest.raises(RpcError):
        await push_and_pull(shim, registry, image)


async def test_a_registry_must_have_the_config_that_it_names(
    shim: Node, registry: Registry, victim: BuiltImage
) -> None:
    await registry.push(victim, "claim", "1")
    (config,) = registry.directory.glob(f"data/**/blobs/sha256/*/{image_id(victim).removeprefix('sha256:')}/data")
    config.write_bytes(bytes(config.stat().st_size))
    with pytest.raises(RpcError, match="does not match its digest"):
        await pull(shim, f"{registry.address}/claim:1")


async def test_a_stored_blob_has_only_its_own_size(shim: Node, registry: Registry, victim: BuiltImage) -> None:
    manifest = json.loads(victim.manifest)
    manifest["layers"][-1]["size"] = 1 << 40
    with pytest.raises(RpcError, match="does not match its size"):
        await push_and_pull(shim, registry, replace(victim, manifest=encode_json(manifest)))


async def test_a_recompressed_copy_stays_under_its_own_name(
    shim: Node, registry: Registry, store: ImageStore, victim: BuiltImage
) -> None:
    copy = with_last_layer(victim, gzip.compress(last_layer(victim)), GZIP)
    name = await push_and_pull(shim, registry, copy)
    assert await served_to_other_nodes(shim, victim.name) == victim.manifest_digest
    assert await reported_image(shim, image_id(victim), "mine:1") == image_id(victim)
    assert await reported_image(shim, image_id(victim), name) == f"{registry.address}/tenant@{copy.manifest_digest}"
    assert await backed_up(shim, victim.name) == [victim.manifest_digest]
    [image] = [image for image in await store.all() if victim.name in image.tags]
    assert (await store.descriptor(image, image.id))["digest"] == victim.manifest_digest


@pytest.mark.parametrize("is_dangling", [False, True])
async def test_removing_a_pulled_name_keeps_the_built_image(
    shim: Node, registry: Registry, store: ImageStore, victim: BuiltImage, is_dangling: bool
) -> None:
    if is_dangling:
        await store.load_built(runnable_image("mine:1"))
    name = await push_and_pull(shim, registry, victim)
    assert await store.remove(name)
    status = await image_status(shim, image_id(victim))
    assert status is not None
    assert [*status.repo_tags, *status.repo_digests] == ([] if is_dangling else [victim.name])


async def test_a_pair_is_verified_once(shim: Node, victim: BuiltImage, monkeypatch: pytest.MonkeyPatch) -> None:
    call, applied = ContainerdClient.call, []

    async def count(
        client: ContainerdClient, service: Any, method: str, request: Any, *more: Any, **options: Any
    ) -> Any:
        if service is DIFF:
            applied.append(request.diff.digest)
        return await call(client, service, method, request, *more, **options)

    async def no_export(_: object) -> Path:
        raise AssertionError("all layers are known")

    copy = with_last_layer(victim, gzip.compress(last_layer(victim)), GZIP)
    await store_unverified(shim.containerd_socket, copy, pulled_names("a.example/copy", copy))
    config = victim.blobs[image_id(victim)]
    known = dict(zip(json.loads(config)["rootfs"]["diff_ids"], json.loads(copy.manifest)["layers"], strict=True))
    monkeypatch.setattr(ContainerdClient, "call", count)
    async with open_images(f"unix://{shim.containerd_socket}") as images:
        for _ in range(2):
            await images.load_new_layers(["docker.io/library/again:1"], config, known, no_export)
    assert applied == [sha256_digest(last_layer(copy))]


# Stores that an earlier version has left


async def test_a_forged_image_in_the_store_reaches_no_user_of_the_genuine_one(shim: Node, victim: BuiltImage) -> None:
    forged = with_last_layer(victim)
    await store_unverified(shim.containerd_socket, forged, pulled_names("a.example/tenant", forged))
    assert await served_to_other_nodes(shim, victim.name) == victim.manifest_digest
    assert await reported_image(shim, image_id(victim), "mine:1") == image_id(victim)
    assert await backed_up(shim, victim.name) == [victim.manifest_digest]


async def test_a_restart_removes_only_forged_pulls(shim: Node, store: ImageStore, victim: BuiltImage) -> None:
    genuine = with_last_layer(victim, gzip.compress(last_layer(victim)), GZIP)
    damaged = with_last_layer(victim, gzip.compress(last_layer(victim), 1), GZIP)
    forged = with_last_layer(victim)
    kept = [*pulled_names("a.example/genuine", genuine), *pulled_names("a.example/damaged", damaged)]
    await store_unverified(shim.containerd_socket, genuine, kept[:2])
    await store_unverified(shim.containerd_socket, damaged, kept[2:])
    await store_unverified(shim.containerd_socket, forged, ["docker.io/library/copied:1"], loaded_at=1)
    junk = with_last_layer(victim, b"\x1f\x8bmarker", GZIP)
    await store_unverified(shim.containerd_socket, forged, pulled_names("a.example/forged", forged))
    await store_unverified(shim.containerd_socket, junk, pulled_names("a.example/junk", junk))
    blobs = shim.directory / "root/io.containerd.content.v1.content"
    (blobs / blob_path(sha256_digest(last_layer(damaged)))).write_bytes(b"")
    shim.kill_shim()
    shim.start_shim()
    await shim.ready()

    async def names() -> set[str]:
        return {name for image in await store.all() if image.id == image_id(victim) for name in image.names}

    expected = {*kept, "docker.io/library/copied:1", victim.name, image_id(victim)}
    await until(names, accept=lambda found: found == expected)
    await until(lambda: not (blobs / blob_path(junk.manifest_digest)).exists())
    assert "image docker.io/library/copied:1 must be built or loaded again" in (shim.directory / "shim.log").read_text()
    assert "genuine" in await run_once(shim, victim.name)


async def test_a_backup_names_a_local_image_with_a_wrong_layer(shim: Node, victim: BuiltImage) -> None:
    await store_unverified(shim.containerd_socket, with_last_layer(victim), ["docker.io/library/copied:1"], loaded_at=1)
    _, [failure] = await saved_images.local_images(layout_of(shim))
    assert failure.startswith("image docker.io/library/copied:1 is damaged (layer sha256:")
    assert await backed_up(shim, "docker.io/library/copied:1") == []
    assert await backed_up(shim, victim.name) == [victim.manifest_digest]


@pytest.mark.usefixtures("store")
async def test_a_bad_restored_image_does_not_stop_the_others(shim: Node, tmp_path: Path) -> None:
    bad, lacking, good = runnable_image("bad:1"), runnable_image("lacking:1"), runnable_image("good:1")
    write_layout(directory := tmp_path / "restored", with_last_layer(bad), lacking, good)
    (manifest := directory / blob_path(lacking.manifest_digest)).unlink()
    lines: list[str] = []
    first, second = await saved_images.import_restored(layout_of(shim, directory), lines.append)
    assert (bad.name in first, "diff ID" in first, lacking.name in second) == (True, True, True)
    assert lines == [f"restored image {good.name}"]
    assert "genuine" in await run_once(shim, good.name)

    manifest.write_bytes(lacking.manifest)
    assert await saved_images.import_restored(layout_of(shim, directory), lines.append) == [first]
    async with open_images(f"unix://{shim.containerd_socket}") as images:
        await images.load_built(bad)
    assert await saved_images.import_restored(layout_of(shim, directory), lines.append) == []
    assert (lines[1:], directory.exists()) == ([f"restored image {lacking.name}"], False)


async def test_a_restored_image_keeps_the_time_of_its_build(
    shim: Node, store: ImageStore, victim: BuiltImage, tmp_path: Path
) -> None:
    """Otherwise it would count as newer than all builds since the backup."""
    before = await store.find(victim.name)
    await export(shim, tmp_path / "restored")
    await store.remove(victim.name)
    assert await saved_images.import_restored(layout_of(shim, tmp_path / "restored"), print) == []
    after = await store.find(victim.name)
    assert before
    assert after
    assert after.loaded_at[victim.name] == before.loaded_at[victim.name]


@pytest.mark.parametrize("is_pruned", [False, True])
async def test_the_image_of_a_rollback_is_pinned_saved_and_shared(
    shim: Node, store: ImageStore, victim: BuiltImage, tmp_path: Path, is_pruned: bool
) -> None:
    layout, old, tag = layout_of(shim), image_id(victim), rollback_tag(image_id(victim))
    await export(shim, tmp_path / "saved")
    new = await store.load_built(replace(runnable_image("newer:1"), name=victim.name))
    if is_pruned:
        await store.remove(old)
        assert await saved_images.tag_for_rollback(layout, [old]) == []
        assert await saved_images.import_for_rollback(layout, tmp_path / "saved", [old]) == [old]
    else:
        assert await saved_images.tag_for_rollback(layout, [old]) == [old]
    assert await saved_images.resolve_tags(layout, [victim.name, tag, "none", "?"]) == {victim.name: [new], tag: [old]}
    assert [image.pinned for image in await store.all() if image.id == old] == [True]
    assert await backed_up(shim, tag) == [await served_to_other_nodes(shim, tag)] == [victim.manifest_digest]
    assert await store.remove(tag)
    assert await saved_images.resolve_tags(layout, [victim.name, tag, old]) == {victim.name: [new]}


@pytest.mark.usefixtures("store")
async def test_a_rollback_does_not_share_a_pulled_image(shim: Node, registry: Registry) -> None:
    await push_and_pull(shim, registry, private := runnable_image("private:1"))
    assert await saved_images.tag_for_rollback(layout_of(shim), [image_id(private)]) == []


# Builds


@needs_buildah
async def test_a_build_gets_the_layers_of_its_base(
    shim: Node, store: ImageStore, victim: BuiltImage, tmp_path: Path
) -> None:
    forged = with_last_layer(victim)
    await store_unverified(shim.containerd_socket, forged, pulled_names("a.example/tenant", forged))
    # The previous build has a wrong blob for one of the base's diff IDs, too.
    await store_unverified(shim.containerd_socket, forged, ["docker.io/library/derived:1"], loaded_at=1)
    await build_on(shim, store, tmp_path, "mine:1")
    assert "genuine" in await run_once(shim, "derived:1")
    assert len(await backed_up(shim, "docker.io/library/derived:1")) == 1


@needs_buildah
async def test_a_forged_base_does_not_stay_in_the_build_cache(
    shim: Node, store: ImageStore, victim: BuiltImage, tmp_path: Path
) -> None:
    await store_unverified(shim.containerd_socket, with_last_layer(victim), ["docker.io/library/copied:1"], loaded_at=1)
    with pytest.raises(ImageBuildError):
        await build_on(shim, store, tmp_path, "copied:1")
    await build_on(shim, store, tmp_path, "mine:1")
    assert "genuine" in await run_once(shim, "derived:1")


@needs_buildah
async def test_a_base_image_is_not_taken_for_a_cached_step(
    shim: Node, store: ImageStore, victim: BuiltImage, tmp_path: Path
) -> None:
    """An earlier result of the same Dockerfile has the very history that buildah looks for."""

    async def build(base: str, tag: str) -> str:
        await build_on(shim, store, tmp_path, base, tag)
        image = await store.find(tag)
        assert image is not None
        return image.id

    # With this setting, it and its descendants reach buildah in Docker's format, which the cache uses.
    await build_on(shim, store, tmp_path, victim.name, "base:1", "HEALTHCHECK CMD true")
    outside = await build("base:1", "outside:1")
    BuildahImageBuilder(tmp_path / "builds", tmp_path / "run", shim.directory / "root", {}).prune()
    await build("outside:1", "other:1")
    own = await build("base:1", "own:1")
    assert own != outside
    assert await build("base:1", "own:1") == own, "the cache still serves the node's own steps"


@needs_buildah
async def test_a_built_image_does_not_contain_the_cache_key(
    shim: Node, store: ImageStore, victim: BuiltImage, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    await build_on(shim, store, tmp_path, victim.name)
    (key,) = set(re.findall(r"cache-key=(\w+)", capfd.readouterr().err))
    image = await store.find("derived:1")
    assert image is not None
    assert key not in json.dumps(image.config)


@needs_buildah
async def test_buildah_builds_only_on_a_config_that_skiff_has_written(
    shim: Node, store: ImageStore, victim: BuiltImage, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    config = json.loads(victim.blobs[image_id(victim)])
    indented = json.dumps(config, indent=1).encode()
    manifest = encode_manifest(indented, json.loads(victim.manifest)["layers"])
    blobs = {**victim.blobs, sha256_digest(indented): indented}
    await store.load_built(BuiltImage("skiff.local/indented:1", sha256_digest(manifest), manifest, blobs))
    await build_on(shim, store, tmp_path, "skiff.local/indented:1")
    assert f"FROM {sha256_digest(encode_json(config)).removeprefix('sha256:')}" in capfd.readouterr().err
