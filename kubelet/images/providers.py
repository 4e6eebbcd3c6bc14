"""The node's own credentials for registries: those of Docker's file, and those that credential providers give.

A credential provider is a program that gets a CredentialProviderRequest and answers with credentials that hold for some
hours, as registries of clouds want them (KEP-2133). Some also get a token of the pod's account (KEP-4412).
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
from component_base.programs import run_program
from kubeclient.failures import failures
from kubelet.api import Api
from kubelet.images.credentials import (
    Credential,
    DockerConfig,
    Login,
    Logins,
    Source,
    covers,
    full_name,
    matching_logins,
)
from kubelet.images.records import AccountUse, repository
from kubelet.pod import Pod
from kubelet.volumes.grants import new_token
from serving.config_file import Strict, decode

log = logging.getLogger(__name__)
GROUP = "credentialprovider.kubelet.k8s.io"
VERSIONS = "v1", "v1beta1", "v1alpha1"
#: How long a provider may take.
PATIENCE = 60.0


class Variable(Strict, frozen=True):
    name: str
    value: str


class TokenAttributes(Strict, frozen=True):
    serviceAccountTokenAudience: Annotated[str, Meta(min_length=1)]
    #: For whom an answer holds: all pods of the account, or only who shows the same token.
    cacheType: Literal["ServiceAccount", "Token"]
    #: Static pods have no account.
    requireServiceAccount: bool
    requiredServiceAccountAnnotationKeys: tuple[str, ...] = ()
    optionalServiceAccountAnnotationKeys: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        required, optional = self.requiredServiceAccountAnnotationKeys, self.optionalServiceAccountAnnotationKeys
        if required and not self.requireServiceAccount:
            raise ValueError("requiredServiceAccountAnnotationKeys need requireServiceAccount: true")
        if len({*required, *optional}) < len(required) + len(optional):
            raise ValueError("each annotation key may be named once, as required or as optional")


class Provider(Strict, frozen=True):
    #: The name of the program, too.
    name: Annotated[str, Meta(pattern=r"^(?!\.{1,2}$)[^/ ]+$")]
    matchImages: Annotated[tuple[str, ...], Meta(min_length=1)]
    defaultCacheDuration: str
    apiVersion: str
    args: tuple[str, ...] = ()
    env: tuple[Variable, ...] = ()
    tokenAttributes: TokenAttributes | None = None

    def __post_init__(self) -> None:
        known = [f"{GROUP}/{version}" for version in VERSIONS]
        if self.apiVersion not in known:
            raise ValueError(f"apiVersion must be one of {', '.join(known)}")
        if self.tokenAttributes is not None and self.apiVersion != known[0]:
            raise ValueError(f"tokenAttributes need apiVersion {known[0]}")
        if parse_duration(self.defaultCacheDuration) < 0:
            raise ValueError("defaultCacheDuration must not be negative")


class CredentialProviderConfig(Strict, frozen=True):
    apiVersion: str
    kind: str
    providers: Annotated[tuple[Provider, ...], Meta(min_length=1)]


class Answer(msgspec.Struct, frozen=True):
    """A CredentialProviderResponse."""

    apiVersion: str
    kind: Literal["CredentialProviderResponse"]
    #: For which images `auth` holds, too: this one, all of its registry, or all.
    cacheKeyType: Literal["Image", "Registry", "Global"]
    cacheDuration: str | None = None
    auth: dict[str, Login | None] | None = None


def from_flags(config: str, folder: str) -> dict[Path, Provider]:
    """The providers by their programs, which are in `folder`. `config` is a file, or a folder of them.

    Raises ValueError that names the flag.
    """
    place = Path(config)
    found: dict[Path, Provider] = {}
    if not config and not folder:
        return found
    if not config or not folder:
        flags = "--image-credential-provider-config and --image-credential-provider-bin-dir"
        raise ValueError(f"{flags} belong together; give both or neither")
    try:
        files = [place]
        if place.is_dir():
            files = [one for one in sorted(place.iterdir()) if one.suffix in (".json", ".yaml", ".yml")]
        for place in files:
            data, kind = place.read_bytes(), "CredentialProviderConfig"
            for one in decode(data, kind, VERSIONS, CredentialProviderConfig, "kubelet.config.k8s.io").providers:
                program = Path(folder, one.name).absolute()
                if program in found:
                    raise ValueError(f"provider {one.name} is named twice")
                if not program.is_file() or not os.access(program, os.X_OK):
                    raise ValueError(f"there is no program {program}")
                found[program] = one
        if not found:
            raise ValueError("the folder has no configuration")
    except (OSError, ValueError) as error:
        why = getattr(error, "strerror", None) or error
        raise ValueError(f"--image-credential-provider-config: {place}: {why}") from None
    return found


class _Kept(NamedTuple):
    logins: Logins
    until: float


class NodeCredentials:
    def __init__(self, root: Path, providers: Mapping[Path, Provider], api: Api, clock: Clock) -> None:
        """`root` is the kubelet's own folder, where a `config.json` comes before that of `docker login`."""
        self._files = [folder / "config.json" for folder in (root, Path.home() / ".docker", Path("/.docker"))]
        self._providers, self._api, self._clock = providers, api, clock
        #: By what an answer holds for, the provider, the account and its annotations.
        self._kept: dict[tuple[object, ...], _Kept] = {}
        #: One for each program and image that it is being asked about.
        self._turns = Locks()

    async def matching(self, image: str, pod: Pod) -> list[Credential]:
        """Trouble with a file or provider is only logged, as the image may need no credentials."""
        known: list[tuple[Logins, Source]] = [(await asyncio.to_thread(self._file), None)]
        asked = [item for item in self._providers.items() if any(covers(one, image) for one in item[1].matchImages)]
        answers = await asyncio.gather(*(self._answer(*item, image, pod) for item in asked))
        return matching_logins(image, known) + matching_logins(image, filter(None, answers))

    def _file(self) -> Logins:
        for file in self._files:
            try:
                found = msgspec.json.decode(file.read_bytes(), type=DockerConfig).auths or {}
                # `docker login` leaves empty entries if a credential helper keeps the passwords.
                return {server: login for server, login in found.items() if login not in (None, Login())}
            except FileNotFoundError:
                continue
            except (OSError, ValueError) as error:
                log.warning("%s gives no credentials for images: %s", file, error)
        return {}

    async def _answer(self, program: Path, about: Provider, image: str, pod: Pod) -> tuple[Logins, Source] | None:
        image = repository("/".join(full_name(image)))
        try:
            async with self._turns.of((program, image)):  # who had to wait finds the answer kept
                return await self._ask(program, about, image, pod)
        except failures(ValueError) as error:
            why = str(error) or f"no answer after {PATIENCE:.0f} s"
            log.error("credential provider %s, image %s of pod %s: %s", about.name, image, pod.full_name, why)
            return None

    async def _ask(self, program: Path, about: Provider, image: str, pod: Pod) -> tuple[Logins, Source] | None:
        """None: it is not for this pod."""
        request: Obj = {"kind": "CredentialProviderRequest", "apiVersion": about.apiVersion, "image": image}
        account, notes, wants = None, {}, about.tokenAttributes
        if wants is not None and (name := pod.spec.serviceAccountName):
            namespace = pod.metadata.namespace
            found = (await self._api.get(f"/api/v1/namespaces/{namespace}/serviceaccounts/{name}"))["metadata"]
            required = set(wants.requiredServiceAccountAnnotationKeys)
            keys = required.union(wants.optionalServiceAccountAnnotationKeys)
            notes = {key: text for key, text in (found.get("annotations") or {}).items() if key in keys}
            if not notes.keys() >= required:
                return None
            account = AccountUse(uid=found["uid"], namespace=namespace, name=name)
        elif wants is not None and wants.requireServiceAccount:
            return None
        now, registry = self._clock.now(), image.partition("/")[0]
        self._kept = {key: kept for key, kept in self._kept.items() if kept.until > now}
        who = program, account, *sorted(notes.items())
        for holds_for in (image, registry, ""):
            if (kept := self._kept.get((holds_for, *who))) is not None:
                return kept.logins, account
        token = None
        if wants is not None and account is not None:
            token = (await new_token(self._api, pod, wants.serviceAccountTokenAudience, 3600))["token"]
            request |= {"serviceAccountToken": token, "serviceAccountAnnotations": notes}
        answer = await _run(program, about, request)
        logins = answer.auth or {}
        if token is not None and wants is not None and wants.cacheType == "Token":
            return logins, account  # each pull shows a new token, so nobody could use what is kept
        if any(login is not None and login.password == token for login in logins.values()):
            raise ValueError("it answered with the account's token as password, which needs cacheType: Token")
        lasts = about.defaultCacheDuration if answer.cacheDuration is None else answer.cacheDuration
        holds_for = {"Image": image, "Registry": registry, "Global": ""}[answer.cacheKeyType]
        self._kept[(holds_for, *who)] = _Kept(logins, now + parse_duration(lasts))
        return logins, account


async def _run(program: Path, about: Provider, request: Obj) -> Answer:
    """Raises OSError, TimeoutError, or ValueError without anything of the output, which may have passwords."""
    environment = {**os.environ, **{one.name: one.value for one in about.env}}
    command = [str(program), *about.args]
    ended = await run_program(command, msgspec.json.encode(request), environment=environment, seconds=PATIENCE)
    if ended.code != 0:
        raise ValueError(f"it ended with {ended.code}: {ended.errors[-1000:].decode(errors='replace').strip()}")
    try:
        answer = msgspec.json.decode(ended.output, type=Answer)
    except ValueError:
        raise ValueError("it did not answer with a CredentialProviderResponse") from None
    if answer.apiVersion != about.apiVersion:
        raise ValueError(f"it answered with apiVersion {answer.apiVersion}, not {about.apiVersion}")
    return answer
