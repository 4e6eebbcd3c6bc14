"""Node-level registry credentials, from Docker's config file and from credential provider plugins.

A provider is an executable that reads a CredentialProviderRequest and returns short-lived credentials, as cloud
registries require (KEP-2133). Some also receive the pod's ServiceAccount token (KEP-4412).
"""

import asyncio
import logging
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Literal, NamedTuple

import msgspec
from msgspec import Meta

from apimachinery import Obj
from component_base.clock import Clock
from component_base.durations import parse_duration
from component_base.locks import Locks
from component_base.subprocesses import run_program
from kubeclient.failures import failures
from kubelet.api import Api
from kubelet.images.credentials import (
    Credential,
    DockerAuthEntry,
    DockerConfig,
    Logins,
    Source,
    full_name,
    matches_image,
    matching_logins,
)
from kubelet.images.pull_records import ServiceAccountRef, repository
from kubelet.pod import Pod
from kubelet.volumes.projected_credentials import new_token
from serving.config_file import StrictConfig, decode

log = logging.getLogger(__name__)
GROUP = "credentialprovider.kubelet.k8s.io"
VERSIONS = "v1", "v1beta1", "v1alpha1"
#: The timeout for running a provider, in seconds.
EXEC_TIMEOUT = 60.0


class ExecEnvVar(StrictConfig, frozen=True):
    name: str
    value: str


class TokenAttributes(StrictConfig, frozen=True):
    serviceAccountTokenAudience: Annotated[str, Meta(min_length=1)]
    #: The cache scope of a response: per ServiceAccount, or per token.
    cacheType: Literal["ServiceAccount", "Token"]
    #: Static pods have no ServiceAccount.
    requireServiceAccount: bool
    requiredServiceAccountAnnotationKeys: tuple[str, ...] = ()
    optionalServiceAccountAnnotationKeys: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        required, optional = self.requiredServiceAccountAnnotationKeys, self.optionalServiceAccountAnnotationKeys
        if required and not self.requireServiceAccount:
            raise ValueError("requiredServiceAccountAnnotationKeys need requireServiceAccount: true")
        if len({*required, *optional}) < len(required) + len(optional):
            raise ValueError("each annotation key may be named once, as required or as optional")


class Provider(StrictConfig, frozen=True):
    #: Also the file name of the executable.
    name: Annotated[str, Meta(pattern=r"^(?!\.{1,2}$)[^/ ]+$")]
    matchImages: Annotated[tuple[str, ...], Meta(min_length=1)]
    defaultCacheDuration: str
    apiVersion: str
    args: tuple[str, ...] = ()
    env: tuple[ExecEnvVar, ...] = ()
    tokenAttributes: TokenAttributes | None = None

    def __post_init__(self) -> None:
        known = [f"{GROUP}/{version}" for version in VERSIONS]
        if self.apiVersion not in known:
            raise ValueError(f"apiVersion must be one of {', '.join(known)}")
        if self.tokenAttributes is not None and self.apiVersion != known[0]:
            raise ValueError(f"tokenAttributes need apiVersion {known[0]}")
        if parse_duration(self.defaultCacheDuration) < 0:
            raise ValueError("defaultCacheDuration must not be negative")


class CredentialProviderConfig(StrictConfig, frozen=True):
    apiVersion: str
    kind: str
    providers: Annotated[tuple[Provider, ...], Meta(min_length=1)]


class CredentialProviderResponse(msgspec.Struct, frozen=True):
    """The output of a credential provider plugin."""

    apiVersion: str
    kind: Literal["CredentialProviderResponse"]
    #: The cache scope of `auth`: this image, its registry, or all images.
    cacheKeyType: Literal["Image", "Registry", "Global"]
    cacheDuration: str | None = None
    auth: dict[str, DockerAuthEntry | None] | None = None


def from_flags(config: str, folder: str) -> dict[Path, Provider]:
    """Loads the CredentialProviderConfig, and returns the providers by the path of their executable in `bin_dir`.

    `config` is a file or a directory of files. Raises ValueError that names the flag.
    """
    place = Path(config)
    found: dict[Path, Provider] = {}
    if not config and not folder:
        return found
    if not config or not folder:
        flags = "--image-credential-provider-config and --image-credential-provider-bin-dir"
        raise ValueError(f"{flags} must be set together")
    try:
        files = [place]
        if place.is_dir():
            files = [one for one in sorted(place.iterdir()) if one.suffix in (".json", ".yaml", ".yml")]
        for place in files:
            data, kind = place.read_bytes(), "CredentialProviderConfig"
            for one in decode(data, kind, VERSIONS, CredentialProviderConfig, "kubelet.config.k8s.io").providers:
                program = Path(folder, one.name).absolute()
                if program in found:
                    raise ValueError(f"provider {one.name} is duplicated")
                if not program.is_file() or not os.access(program, os.X_OK):
                    raise ValueError(f"plugin executable not found: {program}")
                found[program] = one
        if not found:
            raise ValueError("no configuration files found in the directory")
    except (OSError, ValueError) as error:
        why = getattr(error, "strerror", None) or error
        raise ValueError(f"--image-credential-provider-config: {place}: {why}") from None
    return found


class _CacheEntry(NamedTuple):
    logins: Logins
    until: float


class NodeCredentials:
    """Looks up node-level registry credentials, and caches the responses of credential providers."""

    def __init__(self, root: Path, providers: Mapping[Path, Provider], api: Api, clock: Clock) -> None:
        """`root` is the kubelet's root directory; a `config.json` there takes precedence over that of `docker
        login`.
        """
        self._files = [directory / "config.json" for directory in (root, Path.home() / ".docker", Path("/.docker"))]
        self._providers, self._api, self._clock = providers, api, clock
        #: By the response's cache key, the provider, the account and its annotations.
        self._kept: dict[tuple[object, ...], _CacheEntry] = {}
        #: One lock per (executable, image).
        self._turns = Locks()

    async def matching(self, image: str, pod: Pod) -> list[Credential]:
        """Returns the node's credentials for an image. Errors are only logged, as the image may need none."""
        known: list[tuple[Logins, Source]] = [(await asyncio.to_thread(self._file), None)]
        providers = [
            item for item in self._providers.items() if any(matches_image(one, image) for one in item[1].matchImages)
        ]
        responses = await asyncio.gather(*(self._answer(*item, image, pod) for item in providers))
        return matching_logins(image, known) + matching_logins(image, filter(None, responses))

    def _file(self) -> Logins:
        for file in self._files:
            try:
                found = msgspec.json.decode(file.read_bytes(), type=DockerConfig).auths or {}
                # `docker login` leaves empty entries if a credential helper keeps the passwords.
                return {server: login for server, login in found.items() if login not in (None, DockerAuthEntry())}
            except FileNotFoundError:
                continue
            except (OSError, ValueError) as error:
                log.warning("cannot read registry credentials from %s: %s", file, error)
        return {}

    async def _answer(self, program: Path, about: Provider, image: str, pod: Pod) -> tuple[Logins, Source] | None:
        image = repository("/".join(full_name(image)))
        try:
            async with self._turns.of((program, image)):  # waiters find the response cached
                return await self._ask(program, about, image, pod)
        except failures(ValueError) as error:
            why = str(error) or f"timed out after {EXEC_TIMEOUT:.0f} s"
            log.error("credential provider %s, image %s of pod %s: %s", about.name, image, pod.full_name, why)
            return None

    async def _ask(self, program: Path, about: Provider, image: str, pod: Pod) -> tuple[Logins, Source] | None:
        """Returns a provider's credentials, from the cache if possible; None if it does not apply to this pod."""
        request: Obj = {"kind": "CredentialProviderRequest", "apiVersion": about.apiVersion, "image": image}
        account, annotations, token_attributes = None, {}, about.tokenAttributes
        if token_attributes is not None and (name := pod.spec.serviceAccountName):
            namespace = pod.metadata.namespace
            found = (await self._api.get(f"/api/v1/namespaces/{namespace}/serviceaccounts/{name}"))["metadata"]
            required = set(token_attributes.requiredServiceAccountAnnotationKeys)
            keys = required.union(token_attributes.optionalServiceAccountAnnotationKeys)
            annotations = {key: text for key, text in (found.get("annotations") or {}).items() if key in keys}
            if not annotations.keys() >= required:
                return None
            account = ServiceAccountRef(uid=found["uid"], namespace=namespace, name=name)
        elif token_attributes is not None and token_attributes.requireServiceAccount:
            return None
        now, registry = self._clock.now(), image.partition("/")[0]
        self._kept = {key: kept for key, kept in self._kept.items() if kept.until > now}
        who = program, account, *sorted(annotations.items())
        for cache_key in (image, registry, ""):
            if (kept := self._kept.get((cache_key, *who))) is not None:
                return kept.logins, account
        token = None
        if token_attributes is not None and account is not None:
            token = (await new_token(self._api, pod, token_attributes.serviceAccountTokenAudience, 3600))["token"]
            request |= {"serviceAccountToken": token, "serviceAccountAnnotations": annotations}
        response = await _run(program, about, request)
        logins = response.auth or {}
        if token is not None and token_attributes is not None and token_attributes.cacheType == "Token":
            return logins, account  # each pull uses a new token, so a cache entry would never be hit
        if any(login is not None and login.password == token for login in logins.values()):
            raise ValueError("plugin returned the ServiceAccount token as password, which needs cacheType: Token")
        duration = about.defaultCacheDuration if response.cacheDuration is None else response.cacheDuration
        cache_key = {"Image": image, "Registry": registry, "Global": ""}[response.cacheKeyType]
        self._kept[(cache_key, *who)] = _CacheEntry(logins, now + parse_duration(duration))
        return logins, account


async def _run(program: Path, about: Provider, request: Obj) -> CredentialProviderResponse:
    """Runs a credential provider plugin and decodes its response.

    Raises OSError, TimeoutError or ValueError. Errors never include stdout, which may contain passwords.
    """
    environment = {**os.environ, **{one.name: one.value for one in about.env}}
    command = [str(program), *about.args]
    ended = await run_program(command, msgspec.json.encode(request), environment=environment, seconds=EXEC_TIMEOUT)
    if ended.code != 0:
        raise ValueError(f"plugin exited with {ended.code}: {ended.errors[-1000:].decode(errors='replace').strip()}")
    try:
        response = msgspec.json.decode(ended.output, type=CredentialProviderResponse)
    except ValueError:
        raise ValueError("plugin did not return a CredentialProviderResponse") from None
    if response.apiVersion != about.apiVersion:
        raise ValueError(f"plugin returned apiVersion {response.apiVersion}, not {about.apiVersion}")
    return response
