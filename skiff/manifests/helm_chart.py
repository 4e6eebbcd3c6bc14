"""Translates the HelmChart and HelmChartConfig documents of k3s (helm.cattle.io/v1) into input for helm."""

import base64
import difflib
import re
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from typing import Any, Literal, TypeVar
from urllib.parse import quote

import msgspec
from msgspec import UNSET, UnsetType

from apimachinery import Obj
from apimachinery.names import dns1123_label, dns1123_subdomain
from component_base.durations import parse_duration
from kubeclient.rest import RestClient
from skiff.manifests import documents, files
from skiff.manifests.files import ManifestError

API_VERSION = "helm.cattle.io/v1"
#: These configure the Job in which k3s runs helm. A failed release is never uninstalled, whatever its failurePolicy.
#: Conflicts are always forced, since the file is the source of truth.
_IGNORED_FIELDS = (
    "bootstrap", "jobImage", "backOffLimit", "helmVersion", "podSecurityContext", "securityContext", "failurePolicy",
    "forceConflicts",
)  # fmt: skip


# New fields default to UNSET, which keeps a chart's digest: another digest would count as an edit on this node.
class Reference(msgspec.Struct, frozen=True):
    name: str
    keys: tuple[str, ...] = ()
    ignoreUpdates: bool | UnsetType = UNSET


class ConfigSpec(msgspec.Struct, frozen=True, kw_only=True):
    """The spec of a HelmChartConfig."""

    valuesContent: str = ""
    values: dict[str, Any] = {}
    valuesSecrets: tuple[Reference, ...] = ()
    serverSide: Literal["true", "false", "auto"] | bool | UnsetType = UNSET


class ChartSpec(ConfigSpec, frozen=True, kw_only=True):
    """The spec of a HelmChart."""

    chart: str = ""
    chartContent: str = ""
    repo: str = ""
    version: str = ""
    targetNamespace: str = ""
    createNamespace: bool = False
    set: dict[str, str | int | bool] = msgspec.field(default_factory=dict)
    timeout: str = "5m"
    repoCA: str = ""
    repoCAConfigMap: Reference | None = None
    authSecret: Reference | None = None
    dockerRegistrySecret: Reference | None = None
    authPassCredentials: bool = False
    insecureSkipTLSVerify: bool = False
    plainHTTP: bool = False
    takeOwnership: bool = False
    driver: Literal["secret", "configmap"] | UnsetType = UNSET


Spec = TypeVar("Spec", bound=ConfigSpec)


class Chart(msgspec.Struct, frozen=True):
    """A release as the manifests directory describes it."""

    name: str
    #: The namespace of the document, and of the Secrets that it refers to.
    own_namespace: str
    spec: ChartSpec
    config: ConfigSpec
    #: The files of a local chart, by their path in helm's working directory.
    content: dict[str, bytes]

    @property
    def namespace(self) -> str:
        return self.spec.targetNamespace or self.own_namespace

    @property
    def server_side(self) -> str:
        """Whether upgrades use server-side apply: "true", "false" or "auto"."""
        values = (layer.serverSide for layer in (self.config, self.spec) if layer.serverSide is not UNSET)
        return str(next(values, "auto")).lower()

    @property
    def owner_annotations(self) -> dict[str, str]:
        """The annotations with which helm marks the objects of this release."""
        return {"meta.helm.sh/release-name": self.name, "meta.helm.sh/release-namespace": self.namespace}

    @property
    def driver(self) -> str:
        """The kind of object in which helm stores revisions: "secret" or "configmap"."""
        return "secret" if self.spec.driver is UNSET else self.spec.driver

    @property
    def storage_path(self) -> str:
        return f"/api/v1/namespaces/{self.namespace}/{self.driver}s"

    @property
    def revisions_path(self) -> str:
        return f"{self.storage_path}?labelSelector={quote(f'owner=helm,name={self.name}')}"


@dataclass
class HelmInput:
    """The arguments of `helm upgrade NAME`, and the files that they name. Secrets are only in files and `login`."""

    arguments: list[str] = field(default_factory=list)
    files: dict[str, bytes] = field(default_factory=dict, repr=False)
    #: The arguments and standard input of a helm command that must run first.
    login: tuple[list[str], bytes] | None = field(default=None, repr=False)
    #: The files whose changes cause no upgrade.
    unwatched: set[str] = field(default_factory=set)
    #: What else causes an upgrade when it changes.
    settings: list[str] = field(default_factory=list)

    def add_file(self, content: bytes) -> str:
        name = f"input-{len(self.files)}"
        self.files[name] = content
        return name


def parse(document: Obj, config: Obj | None, file: Path) -> Chart:
    """Validates a HelmChart and its HelmChartConfig, and reads a local chart. Raises ManifestError, OSError."""
    spec = _convert_spec(document, ChartSpec)
    name = document["metadata"]["name"]
    namespace = document["metadata"].get("namespace") or "default"
    if errors := dns1123_subdomain(name) + dns1123_label(namespace) + dns1123_label(spec.targetNamespace or namespace):
        raise ManifestError(f"invalid name or namespace: {errors[0]}")
    try:
        parse_duration(spec.timeout)
    except ValueError as error:
        raise ManifestError(f"spec.timeout: {error}") from None
    overrides = _convert_spec(config, ConfigSpec) if config else ConfigSpec()
    return Chart(name, namespace, spec, overrides, _read_local_chart(spec, file))


def _convert_spec(document: Obj, type: type[Spec]) -> Spec:
    try:
        fields = msgspec.convert(document.get("spec"), dict[str, Any])
        for name in sorted(fields.keys() - {*type.__struct_fields__, *_IGNORED_FIELDS}):
            nearest = difflib.get_close_matches(name, type.__struct_fields__, n=1)
            hint = f"; did you mean {nearest[0]}?" if nearest else ""
            raise ManifestError(f"{document['kind']} has no field spec.{name}{hint}")
        return msgspec.convert({name: value for name, value in fields.items() if value is not None}, type)
    except msgspec.ValidationError as error:
        raise ManifestError(f"invalid spec of {document['kind']}: {error}") from None


def _read_local_chart(spec: ChartSpec, file: Path) -> dict[str, bytes]:
    if spec.chartContent:
        try:
            return {"chart.tgz": base64.b64decode(spec.chartContent)}
        except ValueError as error:
            raise ManifestError(f"spec.chartContent is not base64: {error}") from None
    if not spec.chart or spec.chart.startswith("-") or "%{KUBERNETES_API}%" in spec.chart:
        raise ManifestError("spec.chart must be a name in spec.repo, a URL, or a path such as ./charts/app.tgz")
    if spec.repo or "://" in spec.chart:
        return {}
    path = file.parent / spec.chart
    if not path.exists():
        raise ManifestError(f"spec.chart: {path} does not exist; a chart from a repository needs spec.repo")
    if not path.is_dir():
        return {"chart.tgz": documents.read_trusted(path)}
    paths = list(islice(files.walk(path, into_charts=True), files.MAX_FILES))
    if path / "Chart.yaml" not in paths or len(paths) >= files.MAX_FILES:
        raise ManifestError(f"spec.chart: {path} must have a Chart.yaml, and fewer than {files.MAX_FILES} files")
    return {f"chart/{member.relative_to(path)}": documents.read_trusted(member) for member in paths}


async def build_input(client: RestClient, chart: Chart) -> HelmInput:
    """Resolves a chart's references. Raises ManifestError, StatusError or a transport error."""
    spec = chart.spec
    result = HelmInput(files=dict(chart.content))
    await _add_source(client, chart, result)
    result.arguments += [f"--namespace={chart.namespace}", f"--timeout={spec.timeout}"]
    switches = {
        f"--version={spec.version}": bool(spec.version),
        "--create-namespace": spec.createNamespace,
        "--take-ownership": spec.takeOwnership,
        "--plain-http": spec.plainHTTP,
    }
    result.arguments += [flag for flag, is_set in switches.items() if is_set]
    for layer in (spec, chart.config):
        values = [layer.valuesContent.encode(), msgspec.json.encode(layer.values) if layer.values else b""]
        result.arguments += [f"--values={result.add_file(content)}" for content in values if content]
        for reference in layer.valuesSecrets:
            await _add_values_secret(client, chart, reference, result)
    if chart.server_side != "auto":
        result.settings.append(f"serverSide={chart.server_side}")
    for key, value in sorted(spec.set.items()):
        if not isinstance(value, str) or value.lower() in ("true", "false", "null"):
            result.arguments.append(f"--set={key}={value}")
        elif re.fullmatch(r"\{.*\}|", value):  # a list in helm's syntax, or empty
            result.arguments.append(f"--set-string={key}={value}")
        else:  # it may be a password, and every user can read command lines
            content = value.replace("\\,", ",").encode()
            result.arguments.append(f"--set-file={key}={result.add_file(content)}")
    return result


async def _add_values_secret(client: RestClient, chart: Chart, reference: Reference, result: HelmInput) -> None:
    if reference.ignoreUpdates is not True:
        values = await _secret_values(client, chart, reference.name, *reference.keys)
        result.arguments += [f"--values={result.add_file(content)}" for content in values if content]
        return
    data = (await client.find(_secret_path(chart, reference.name)) or {}).get("data") or {}
    for key in reference.keys or sorted(data):
        name = result.add_file(base64.b64decode(data.get(key) or ""))
        result.arguments.append(f"--values={name}")
        result.unwatched.add(name)
        result.settings.append(f"{reference.name}/{key}")


def _secret_path(chart: Chart, name: str) -> str:
    return f"/api/v1/namespaces/{chart.own_namespace}/secrets/{quote(name, safe='')}"


async def _add_source(client: RestClient, chart: Chart, result: HelmInput) -> None:
    spec = chart.spec
    if chart.content:
        result.arguments.append("./chart.tgz" if "chart.tgz" in chart.content else "./chart")
        return
    cas = [spec.repoCA] if spec.repoCA else []
    if spec.repoCAConfigMap:
        path = f"/api/v1/namespaces/{chart.own_namespace}/configmaps/{quote(spec.repoCAConfigMap.name, safe='')}"
        cas += ((await client.get(path)).get("data") or {}).values()
    flags = ["--ca-file=" + result.add_file("\n".join(cas).encode())] if cas else []
    flags += ["--insecure-skip-tls-verify"] if spec.insecureSkipTLSVerify else []
    flags += ["--pass-credentials"] if spec.authPassCredentials else []
    if spec.dockerRegistrySecret:
        (logins,) = await _secret_values(client, chart, spec.dockerRegistrySecret.name, ".dockerconfigjson")
        flags.append(f"--registry-config={result.add_file(logins)}")
    if spec.authSecret is None:
        result.arguments += [spec.chart, *flags, *([f"--repo={spec.repo}"] if spec.repo else [])]
        return
    if not spec.repo:
        raise ManifestError("spec.authSecret needs spec.repo; for an oci:// chart, use spec.dockerRegistrySecret")
    user, password = await _secret_values(client, chart, spec.authSecret.name, "username", "password")
    add = ["repo", "add", f"--username={user.decode()}", "--password-stdin", *flags, "--", "private", spec.repo]
    result.login = add, password
    result.arguments += [f"private/{spec.chart}", *flags]


async def _secret_values(client: RestClient, chart: Chart, name: str, *keys: str) -> list[bytes]:
    secret = await client.get(_secret_path(chart, name))
    data = secret.get("data") or {}
    if missing := [key for key in keys if key not in data]:
        raise ManifestError(f"Secret {chart.own_namespace}/{name} has no key {missing[0]}")
    return [base64.b64decode(data[key]) for key in keys or sorted(data)]
