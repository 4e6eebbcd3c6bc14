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
from component_base.async_subprocesses import run_subprocess
from component_base.clock import Clock
from component_base.durations import parse_duration
from component_base.locks import KeyedLocks
from kubeclient.request_errors import failures
from kubelet.api import ApiServerClient
from kubelet.images.credentials import (
    CredentialSource,
    DockerAuthEntry,
    RegistryAuths,
    RegistryCredential,
    match_registry_auths,
    matches_image,
    parse_docker_config,
    split_registry,
)
from kubelet.images.docker_login import config_files
from kubelet.images.pull_records import ServiceAccountRef, image_repository
from kubelet.pod import Pod
from kubelet.volumes.projected_credentials import request_token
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
        required = self.requiredServiceAccountAnnotationKeys
        optional = self.optionalServiceAccountAnnotationKeys
        if required and not self.requireServiceAccount:
            raise ValueError("requiredServiceAccountAnnotationKeys need requireServiceAccount: true")
        if len({*required, *optional}) < len(required) + len(optional):
            raise ValueError("each annotation key may be named once, as required or as optional")


class CredentialProvider(StrictConfig, frozen=True):
    #: Also the file name of the executable.
    name: Annotated[str, Meta(pattern=r"^(?!\.{1,2}$)[^/ ]+$")]
    matchImages: Annotated[tuple[str, ...], Meta(min_length=1)]
    defaultCacheDuration: str
    apiVersion: str
    args: tuple[str, ...] = ()
    env: tuple[ExecEnvVar, ...] = ()
    tokenAttributes: TokenAttributes | None = None

    def __post_init__(self) -> None:
        supported = [f"{GROUP}/{version}" for version in VERSIONS]
        if self.apiVersion not in supported:
            raise ValueError(f"apiVersion must be one of {', '.join(supported)}")
        if self.tokenAttributes is not None and self.apiVersion != supported[0]:
            raise ValueError(f"tokenAttributes need apiVersion {supported[0]}")
        if parse_duration(self.defaultCacheDuration) < 0:
            raise ValueError("defaultCacheDuration must not be negative")


class CredentialProviderConfig(StrictConfig, frozen=True):
    apiVersion: str
    kind: str
    providers: Annotated[tuple[CredentialProvider, ...], Meta(min_length=1)]


class CredentialProviderResponse(msgspec.Struct, frozen=True):
    """The output of a credential provider plugin."""

    apiVersion: str
    kind: Literal["CredentialProviderResponse"]
    #: The cache scope of `auth`: this image, its registry, or all images.
    cacheKeyType: Literal["Image", "Registry", "Global"]
    cacheDuration: str | None = None
    auth: dict[str, DockerAuthEntry | None] | None = None


def load_credential_providers(config: str, bin_dir: str) -> dict[Path, CredentialProvider]:
    """Loads the CredentialProviderConfig, and returns the providers by the path of their executable in `bin_dir`.

    `config` is a file or a directory of files. Raises ValueError that names the flag.
    """
    path = Path(config)
    providers: dict[Path, CredentialProvider] = {}
    if not config and not bin_dir:
        return providers
    if not config or not bin_dir:
        flags = "--image-credential-provider-config and --image-credential-provider-bin-dir"
        raise ValueError(f"{flags} must be set together")
    try:
        files = [path]
        if path.is_dir():
            files = [entry for entry in sorted(path.iterdir()) if entry.suffix in (".json", ".yaml", ".yml")]
        for path in files:
            data = path.read_bytes()
            kind = "CredentialProviderConfig"
            for provider in decode(data, kind, VERSIONS, CredentialProviderConfig, "kubelet.config.k8s.io").providers:
                executable = Path(bin_dir, provider.name).absolute()
                if executable in providers:
                    raise ValueError(f"provider {provider.name} is duplicated")
                if not executable.is_file() or not os.access(executable, os.X_OK):
                    raise ValueError(f"plugin executable not found: {executable}")
                providers[executable] = provider
        if not providers:
            raise ValueError("no configuration files found in the directory")
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or error
        raise ValueError(f"--image-credential-provider-config: {path}: {reason}") from None
    return providers


class _CacheEntry(NamedTuple):
    auths: RegistryAuths
    expires_at: float


class NodeRegistryCredentials:
    """Looks up node-level registry credentials, and caches the responses of credential providers."""

    def __init__(
        self, root: Path, providers: Mapping[Path, CredentialProvider], api: ApiServerClient, clock: Clock
    ) -> None:
        """`root` is the kubelet's root directory; a `config.json` there takes precedence over that of `docker
        login`.
        """
        self._files = config_files(root)
        self._providers = providers
        self._api = api
        self._clock = clock
        #: By the response's cache key, the provider, the account and its annotations.
        self._cache: dict[tuple[object, ...], _CacheEntry] = {}
        #: One lock per (executable, image).
        self._locks = KeyedLocks()

    async def lookup(self, image: str, pod: Pod) -> list[RegistryCredential]:
        """Returns the node's credentials for an image. Errors are only logged, as the image may need none."""
        file_auths: list[tuple[RegistryAuths, CredentialSource]] = [
            (await asyncio.to_thread(self._read_docker_config), None)
        ]
        providers = [
            item
            for item in self._providers.items()
            if any(matches_image(pattern, image) for pattern in item[1].matchImages)
        ]
        responses = await asyncio.gather(*(self._try_provider(*item, image, pod) for item in providers))
        return match_registry_auths(image, file_auths) + match_registry_auths(image, filter(None, responses))

    def _read_docker_config(self) -> RegistryAuths:
        for file in self._files:
            try:
                auths = parse_docker_config(file.read_bytes()).auths or {}
                # `docker login` leaves empty entries if a credential helper keeps the passwords.
                return {
                    server: auth_entry
                    for server, auth_entry in auths.items()
                    if auth_entry not in (None, DockerAuthEntry())
                }
            except FileNotFoundError:
                continue
            except (OSError, ValueError) as error:
                log.warning("cannot read registry credentials from %s: %s", file, error)
        return {}

    async def _try_provider(
        self, executable: Path, provider: CredentialProvider, image: str, pod: Pod
    ) -> tuple[RegistryAuths, CredentialSource] | None:
        image = image_repository("/".join(split_registry(image)))
        try:
            async with self._locks.for_key((executable, image)):  # waiters find the response cached
                return await self._query_provider(executable, provider, image, pod)
        except failures(ValueError) as error:
            reason = str(error) or f"timed out after {EXEC_TIMEOUT:.0f} s"
            log.error("credential provider %s, image %s of pod %s: %s", provider.name, image, pod.full_name, reason)
            return None

    async def _query_provider(
        self, executable: Path, provider: CredentialProvider, image: str, pod: Pod
    ) -> tuple[RegistryAuths, CredentialSource] | None:
        """Returns a provider's credentials, from the cache if possible; None if it does not apply to this pod."""
        request: Obj = {"kind": "CredentialProviderRequest", "apiVersion": provider.apiVersion, "image": image}
        account = None
        annotations = {}
        token_attributes = provider.tokenAttributes
        if token_attributes is not None and (name := pod.spec.serviceAccountName):
            namespace = pod.metadata.namespace
            metadata = (await self._api.get(f"/api/v1/namespaces/{namespace}/serviceaccounts/{name}"))["metadata"]
            required = set(token_attributes.requiredServiceAccountAnnotationKeys)
            keys = required.union(token_attributes.optionalServiceAccountAnnotationKeys)
            annotations = {key: value for key, value in (metadata.get("annotations") or {}).items() if key in keys}
            if not annotations.keys() >= required:
                return None
            account = ServiceAccountRef(uid=metadata["uid"], namespace=namespace, name=name)
        elif token_attributes is not None and token_attributes.requireServiceAccount:
            return None
        now = self._clock.now()
        registry = image.partition("/")[0]
        self._cache = {key: cached for key, cached in self._cache.items() if cached.expires_at > now}
        identity = executable, account, *sorted(annotations.items())
        for cache_key in (image, registry, ""):
            if (cached := self._cache.get((cache_key, *identity))) is not None:
                return cached.auths, account
        token = None
        if token_attributes is not None and account is not None:
            token = (await request_token(self._api, pod, token_attributes.serviceAccountTokenAudience, 3600))["token"]
            request |= {"serviceAccountToken": token, "serviceAccountAnnotations": annotations}
        response = await _exec_plugin(executable, provider, request)
        auths = response.auth or {}
        if token is not None and token_attributes is not None and token_attributes.cacheType == "Token":
            return auths, account  # each pull uses a new token, so a cache entry would never be hit
        if token and any(auth_entry is not None and auth_entry.password == token for auth_entry in auths.values()):
            raise ValueError("plugin returned the ServiceAccount token as password, which needs cacheType: Token")
        duration = provider.defaultCacheDuration if response.cacheDuration is None else response.cacheDuration
        cache_key = {"Image": image, "Registry": registry, "Global": ""}[response.cacheKeyType]
        self._cache[(cache_key, *identity)] = _CacheEntry(auths, now + parse_duration(duration))
        return auths, account


async def _exec_plugin(executable: Path, provider: CredentialProvider, request: Obj) -> CredentialProviderResponse:
    """Runs a credential provider plugin and decodes its response.

    Raises OSError, TimeoutError or ValueError. Errors never include stdout, which may contain passwords.
    """
    environment = {**os.environ, **{variable.name: variable.value for variable in provider.env}}
    command = [str(Path.cwd() / executable), *provider.args]
    result = await run_subprocess(command, msgspec.json.encode(request), environment=environment, timeout=EXEC_TIMEOUT)
    if result.code != 0:
        raise ValueError(f"plugin exited with {result.code}: {result.stderr[-1000:].decode(errors='replace').strip()}")
    try:
        response = msgspec.json.decode(result.stdout, type=CredentialProviderResponse)
    except ValueError:
        raise ValueError("plugin did not return a CredentialProviderResponse") from None
    if response.apiVersion != provider.apiVersion:
        raise ValueError(f"plugin returned apiVersion {response.apiVersion}, not {provider.apiVersion}")
    return response
