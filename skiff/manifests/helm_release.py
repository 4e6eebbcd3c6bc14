"""Installs and upgrades releases with the helm binary. Nothing here uninstalls or rolls back."""

import asyncio
import base64
import gzip
import io
import os
import re
import shutil
import signal
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from subprocess import PIPE
from urllib.parse import quote

import msgspec

from apimachinery import Obj, timestamps
from apimachinery.errors import StatusError, tolerate
from component_base.async_subprocesses import start_subprocess
from component_base.durations import parse_duration
from kubeclient.discovery import discover_resources
from kubeclient.rest import MERGE_PATCH, RestClient
from skiff.manifests import documents
from skiff.manifests.files import ManifestError
from skiff.manifests.helm_chart import Chart, HelmInput
from skiff.manifests.objects import ObjectApplier
from skiff.manifests.release_ownership import OwnershipFilter, check_identity

#: On a release's Secret: `DIGEST-REVISION`. Helm copies labels to later revisions, so the number shows who made one.
LABEL = "manifests.skiff.dev/input"
MAX_HISTORY = 10
#: After this, a pending revision that somebody else has started counts as interrupted.
FOREIGN_PENDING_SECONDS = 3600.0
DOWNLOAD_SECONDS = 120.0
#: The collections of the kinds whose deletion destroys data.
_DATA_KINDS = {
    "PersistentVolumeClaim": "/api/v1/namespaces/{namespace}/persistentvolumeclaims",
    "PersistentVolume": "/api/v1/persistentvolumes",
    "Namespace": "/api/v1/namespaces",
    "CustomResourceDefinition": "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
}
#: Helm reports these after the hooks that precede its changes.
_PATCH_FAILURE = re.compile(r'cannot patch "|failed to create patch')
_METADATA_ONLY = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"


@dataclass(frozen=True, slots=True)
class Revision:
    """One revision of a release, from the metadata of its Secret."""

    path: str
    number: int
    status: str
    created: float
    #: The digest of the input if skiff has created this revision, otherwise empty.
    digest: str


def input_digest(helm_input: HelmInput) -> str:
    files = {name: content for name, content in helm_input.files.items() if name not in helm_input.unwatched}
    return documents.digest([helm_input.arguments, files, *helm_input.settings])


async def history(client: RestClient, chart: Chart) -> list[Revision]:
    """Returns the revisions of a release, the latest last."""
    revisions = []
    for item in msgspec.json.decode(await client.get_bytes(chart.revisions_path, accept=_METADATA_ONLY))["items"] or ():
        metadata = item["metadata"]
        labels = metadata["labels"]
        digest, _, number = labels.get(LABEL, "").partition("-")
        revisions.append(
            Revision(
                path=f"{chart.storage_path}/{metadata['name']}",
                number=int(labels["version"]),
                status=labels["status"],
                created=timestamps.parse_or(metadata["creationTimestamp"], 0.0),
                digest=digest if number == labels["version"] else "",
            )
        )
    return sorted(revisions, key=lambda revision: revision.number)


async def deployed_manifest(
    client: RestClient, revisions: Sequence[Revision], helm_input: HelmInput, rendered: str
) -> str | None:
    """Returns the release's manifest if it is deployed from this input, otherwise None.

    The manifest must have the digest `rendered`, since its Secret may be older than the admission policy.
    """
    if not revisions or (revisions[-1].status, revisions[-1].digest) != ("deployed", input_digest(helm_input)):
        return None
    manifest = await _stored_manifest(client, revisions[-1])
    return manifest if documents.digest(manifest) == rendered else None


async def _stored_manifest(client: RestClient, revision: Revision) -> str:
    return _decode(await client.get(revision.path)).get("manifest", "")


def _decode(stored: Obj) -> Obj:
    """Decodes a release as helm stores it (pkg/storage/driver/util.go)."""
    text = stored["data"]["release"]
    compressed = base64.b64decode(base64.b64decode(text) if stored["kind"] == "Secret" else text)
    with gzip.open(io.BytesIO(compressed)) as stream:
        return msgspec.json.decode(stream.read(documents.MAX_FILE_BYTES))


def _encode(release: Obj, kind: str) -> str:
    text = base64.b64encode(gzip.compress(msgspec.json.encode(release)))
    return (base64.b64encode(text) if kind == "Secret" else text).decode()


async def _remove_foreign_objects(
    client: RestClient, chart: Chart, revisions: Sequence[Revision], rendered: str
) -> None:
    """Removes other owners' objects from all revisions, since helm falls back to older ones if newer ones are lost."""
    ownership = OwnershipFilter(client, chart, await discover_resources(client, all_versions=True) if revisions else ())
    for revision in revisions:
        record = await client.get(revision.path)
        try:
            release = _decode(record)
            check_identity(chart, release)
            if documents.digest(stored := release.get("manifest", "")) == rendered:
                continue
            # A rollback to an older revision must bring back the objects that have been removed since.
            is_history = revision.status != "deployed" and revision is not revisions[-1]
            manifest = await ownership.filter(stored, keep_missing=is_history)
        except (ManifestError, KeyError, ValueError, gzip.BadGzipFile) as error:
            name = f"{record['kind']} {chart.namespace}/{record['metadata']['name']}"
            raise ManifestError(f"{name} is not a valid revision: {error}; inspect and delete it") from error
        if manifest != stored:
            record["data"]["release"] = _encode(release | {"manifest": manifest}, record["kind"])
            await client.replace(revision.path, record)


def release_objects(chart: Chart, manifest: str) -> list[Obj]:
    """Returns a manifest's objects as helm applies them, without Jobs and Pods, which must not run again."""
    objects = documents.parse(manifest, strict=False)
    for obj in objects:
        metadata = obj["metadata"]
        metadata["labels"] = (metadata.get("labels") or {}) | {"app.kubernetes.io/managed-by": "Helm"}
        metadata["annotations"] = (metadata.get("annotations") or {}) | chart.owner_annotations
    return [obj for obj in objects if obj["kind"] not in ("Job", "Pod")]


async def _protect_data(client: RestClient, chart: Chart, revision: Revision) -> None:
    """Keeps an unattended upgrade from deleting data, for example because a template file is missing.

    An upgrade reads this annotation from the live object. `helm uninstall` reads the manifest, so it still deletes.
    """
    patch = {"metadata": {"annotations": {"helm.sh/resource-policy": "keep"}}}
    for obj in release_objects(chart, await _stored_manifest(client, revision)):
        if collection := _DATA_KINDS.get(obj["kind"]):
            collection = collection.format(
                namespace=quote(obj["metadata"].get("namespace") or chart.namespace, safe="")
            )
            with tolerate(404):
                await client.patch(f"{collection}/{quote(obj['metadata']['name'], safe='')}", patch, MERGE_PATCH)


async def _objects_since_last_deployment(client: RestClient, chart: Chart, revisions: Sequence[Revision]) -> list[Obj]:
    """Returns the objects of the deployed revision and of the failed ones after it."""
    objects = []
    for revision in reversed(revisions):
        if revision.status == "uninstalled":
            break
        objects += release_objects(chart, await _stored_manifest(client, revision))
        if revision.status == "deployed":
            break
    return objects


async def _repair(client: RestClient, chart: Chart, manifest: str, earlier: list[Obj], has_failed: bool) -> None:
    """Makes the changes that helm's client-side patches miss, such as removing the fields of a failed revision."""
    if earlier:
        applier = ObjectApplier(client, {})
        await applier.discover()
        await applier.repair(release_objects(chart, manifest), earlier, chart.namespace, has_failed)


def _next_number(revisions: Sequence[Revision]) -> int:
    return revisions[-1].number + 1 if revisions else 1


def _is_installed(revisions: Sequence[Revision]) -> bool:
    """Returns whether an installation has succeeded since the last `helm uninstall --keep-history`."""
    outcomes = [item.status for item in revisions if item.status in ("deployed", "superseded", "uninstalled")]
    return bool(outcomes) and outcomes[-1] != "uninstalled"


async def _unlock(client: RestClient, revision: Revision, now: float) -> None:
    """Marks an interrupted revision as failed. Until then, helm says that another operation is in progress."""
    if not revision.digest and now - revision.created < FOREIGN_PENDING_SECONDS:
        raise ManifestError(f"revision {revision.number} is {revision.status} by another helm; waiting up to an hour")
    record = await client.get(revision.path)
    release = _decode(record)
    if release["info"]["status"] == revision.status:
        release["info"] |= {"status": "failed", "description": "Interrupted"}
        record["metadata"]["labels"]["status"] = "failed"
        record["data"]["release"] = _encode(release, record["kind"])
        await client.replace(revision.path, record)


@dataclass(frozen=True, slots=True)
class Helm:
    """Runs helm with `environment`, in a temporary directory below `scratch`."""

    environment: Mapping[str, str]
    scratch: Path

    def binary(self) -> str:
        """Returns the path of helm. Raises ManifestError."""
        search_path = os.pathsep.join([self.environment.get("PATH", os.defpath), "/usr/local/bin", "/snap/bin"])
        if (path := shutil.which("helm", path=search_path)) is None:
            raise ManifestError("helm is not installed; put version 3.13 or later into /usr/local/bin")
        return path

    async def deploy(self, client: RestClient, chart: Chart, helm_input: HelmInput, rendered: str, now: float) -> str:
        """Installs or upgrades a release if necessary. The caller holds its Lease and enforces `release_policy`.

        Takes and returns the digest of its manifest. Raises ManifestError, StatusError or a transport error.
        """
        revisions = await history(client, chart)
        if await deployed_manifest(client, revisions, helm_input, rendered) is not None:
            return rendered
        if revisions and revisions[-1].status == "uninstalling":
            raise ManifestError("the release is being uninstalled; if that was interrupted, repeat `helm uninstall`")
        if revisions and revisions[-1].status.startswith("pending-"):
            await _unlock(client, revisions[-1], now)
        await _remove_foreign_objects(client, chart, revisions, rendered)
        for revision in revisions:
            if revision.status == "deployed" or revision is revisions[-1]:
                await _protect_data(client, chart, revision)
        earlier = await _objects_since_last_deployment(client, chart, revisions)
        try:
            manifest = await self._release(client, chart, helm_input, chart.server_side == "true")
        except ManifestError as error:
            latest = (await history(client, chart))[-1:]
            if not _PATCH_FAILURE.search(str(error)) or [item.number for item in latest] != [_next_number(revisions)]:
                raise
            try:
                manifest = await self._retry_patch(client, chart, helm_input, latest[0], earlier)
            except (ManifestError, StatusError):
                raise error from None
        await _repair(client, chart, manifest, earlier, has_failed=False)
        return documents.digest(manifest)

    async def _retry_patch(
        self, client: RestClient, chart: Chart, helm_input: HelmInput, failed: Revision, earlier: list[Obj]
    ) -> str:
        """Makes the changes that helm could not, and runs it again. Returns the manifest.

        Helm's patches clash with a failed revision's fields, and confuse list items with one key, such as ports 53/TCP
        and 53/UDP. An invalid change raises StatusError before helm repeats any hook.
        """
        await _repair(client, chart, await _stored_manifest(client, failed), earlier, has_failed=True)
        try:
            return await self._release(client, chart, helm_input, server_side=False)
        except ManifestError as error:
            if chart.server_side == "false" or not _PATCH_FAILURE.search(str(error)):
                raise
        return await self._release(client, chart, helm_input, server_side=True)

    async def _release(self, client: RestClient, chart: Chart, helm_input: HelmInput, server_side: bool) -> str:
        """Runs `helm install` or `helm upgrade`, and returns the manifest. `server_side` is for upgrades by Helm 4."""
        revisions = await history(client, chart)
        if is_upgrade := _is_installed(revisions):
            command = ["upgrade", "--reset-values", f"--history-max={MAX_HISTORY}"]
        else:
            # An upgrade would skip the install hooks. --replace adopts the objects of the failed attempt.
            command = ["install", "--replace"]
            for revision in revisions[: 1 - MAX_HISTORY]:
                await client.delete(revision.path)
        command += [chart.name, *helm_input.arguments, "--output=json"]
        command.append(f"--labels={LABEL}={input_digest(helm_input)}-{_next_number(revisions)}")
        self.scratch.mkdir(mode=0o700, parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=self.scratch) as directory:
            _write_files(Path(directory), helm_input.files)
            if not (await self._run(directory, ["version", "--short"])).startswith("v3."):
                # With server-side apply, an installation replaces existing CRDs with the copies in crds/.
                server_side = server_side and is_upgrade
                command += ["--server-side=true", "--force-conflicts"] if server_side else ["--server-side=false"]
            if helm_input.login:
                await self._run(directory, *helm_input.login)
            # Helm's own timeout applies to each hook.
            timeout = DOWNLOAD_SECONDS + 3 * parse_duration(chart.spec.timeout)
            output = await self._run(directory, command, timeout=timeout, driver=chart.driver)
        release = msgspec.json.decode(output.strip().rpartition("\n")[2])  # progress of the download may precede it
        return str(release.get("manifest", ""))

    async def _run(
        self,
        directory: str,
        arguments: Sequence[str],
        stdin: bytes = b"",
        timeout: float = DOWNLOAD_SECONDS,
        driver: str = "secret",
    ) -> str:
        homes = {f"HELM_{name}_HOME": f"{directory}/{name.lower()}" for name in ("CACHE", "CONFIG", "DATA")}
        # Helm must not outlive the holder of the Lease, since the next holder unlocks its revision.
        command = [self.binary(), *arguments]
        child = await start_subprocess(
            command,
            parent_death_signal=signal.SIGKILL,
            stdin=PIPE,
            stdout=PIPE,
            stderr=PIPE,
            cwd=directory,
            env={**self.environment, **homes, "HOME": directory, "HELM_DRIVER": driver},
        )
        try:
            async with asyncio.timeout(timeout):
                output, errors = await child.communicate(stdin)
        except TimeoutError:
            raise ManifestError(f"helm {arguments[0]} did not finish within {timeout:.0f} s") from None
        finally:
            with suppress(ProcessLookupError):
                child.kill()
            await child.wait()
        if child.returncode:
            reason = errors.decode(errors="replace").split("Error: ", 1)[-1]
            raise ManifestError(f"helm {arguments[0]}: {reason or f'exit code {child.returncode}'}")
        return output.decode(errors="replace")


def _write_files(directory: Path, files: Mapping[str, bytes]) -> None:
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(content)
