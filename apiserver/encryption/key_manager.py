"""Holds the active encryption providers, reloads their configuration file, and calls KMS v2 plugins."""

import asyncio
import contextlib
import logging
import os
from collections.abc import Callable
from typing import Any

from apiserver.config_reload import ReloadableFile
from apiserver.encryption import configuration, providers
from apiserver.encryption.ciphers import (
    DekNotCachedError,
    EncryptedDek,
    KmsEnvelopeProvider,
    TransformError,
    hashed,
    key_id_problem,
)
from apiserver.encryption.configuration import Kms
from apiserver.encryption.providers import ProvidersByResource
from component_base.clock import Clock
from component_base.flags import FlagSet, Values
from component_base.http2.channel import Http2Channel
from component_base.rng import uuid4
from component_base.rpc import RpcError
from component_base.tasks import spawn
from skiff_pb.kms import service_pb2 as pb

#: Name of the health check for all plugins.
CHECK = "kms-providers"
_FLAG = "encryption-provider-config"


def declare(flags: FlagSet) -> None:
    flags.string(_FLAG, "", "path to the EncryptionConfiguration for encryption at rest")
    flags.boolean(f"{_FLAG}-automatic-reload", False, "reload the encryption configuration when it changes")


class EncryptionManager:
    """The active encryption-at-rest configuration. Does nothing without `--encryption-provider-config`."""

    def __init__(self, values: Values, clock: Clock) -> None:
        """Raises OSError, or ValueError that names the flag."""
        self._reloads = bool(values[f"{_FLAG}-automatic-reload"])
        self._clock = clock
        #: Called when values may have become readable; set before `prepare`.
        self.on_keys: Callable[[], None] = lambda: None
        self.rules = ProvidersByResource({})
        self._plugins: list[KmsPlugin] = []
        self._tasks: list[asyncio.Task[None]] = []
        self._file: ReloadableFile | None = None
        if values[_FLAG]:
            self._file = ReloadableFile(_FLAG, values[_FLAG], "encryption", clock)
            self.rules, self._plugins = self._file.first(self._read)
        elif self._reloads:
            raise ValueError(f"--{_FLAG}-automatic-reload must be set with --{_FLAG}")

    def _read(self, content: bytes) -> "tuple[ProvidersByResource, list[KmsPlugin]]":
        plugins: list[KmsPlugin] = []

        def plugin(chosen: configuration.Kms) -> providers.EncryptionProvider:
            plugins.append(KmsPlugin(chosen, self._clock, lambda: self.on_keys()))
            return plugins[-1].envelopes

        return providers.build(configuration.parse(content), plugin), plugins

    @property
    def is_checked(self) -> bool:
        """Whether the `kms-providers` health check is registered."""
        return self._reloads or bool(self._plugins)

    async def check(self) -> str:
        """Returns the KMS plugins' health errors, or "" if all are healthy."""
        return ", ".join([problem for plugin in self._plugins if (problem := await plugin.problem())])

    async def prepare(self) -> None:
        """Starts polling the KMS plugins and awaits their first status, so keys are known before etcd is read."""
        self._follow()
        await self.check()

    def _follow(self) -> None:
        self._tasks = [spawn(plugin.run(), f"poll {plugin.envelopes.name}") for plugin in self._plugins]

    async def run(self) -> None:
        """Reloads the configuration whenever it changes, if automatic reload is enabled."""
        if self._file is not None and self._reloads:
            await self._file.run(self.use)

    async def use(self, content: bytes) -> None:
        """Replaces the keys. Raises ValueError for an invalid file, and keeps the earlier keys."""
        rules, plugins = self._read(content)
        if problem := ", ".join([wrong for one in plugins if (wrong := await one.problem())]):
            await _close(plugins)
            raise ValueError(f"health check for new transformers failed: {problem}")
        old, self._plugins, self.rules = self._plugins, plugins, rules
        for task in self._tasks:
            task.cancel()
        self._follow()
        await _close(old)
        self.on_keys()

    async def unlock(self, locked: DekNotCachedError) -> None:
        for plugin in self._plugins:
            if plugin.envelopes is locked.provider:
                await plugin.unwrap(locked.wrapped)
                return
        raise TransformError(f"the KMS provider {locked} is no longer configured")

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await _close(self._plugins)


async def _close(plugins: "list[KmsPlugin]") -> None:
    for plugin in plugins:
        with contextlib.suppress(OSError):
            await plugin.close()


log = logging.getLogger(__name__)

#: Status polling intervals for a healthy and an unhealthy plugin.
HEALTHY_POLL_SECONDS, UNHEALTHY_POLL_SECONDS = 60.0, 10.0
#: How long a health check result is cached.
_HEALTHY_TTL_SECONDS, _UNHEALTHY_TTL_SECONDS = 20.0, 3.0
#: Writes are still encrypted for this long after the plugin was last healthy.
WRITE_SECONDS = 180.0
SEED_BYTES = 32
_MAX_CACHED_FAILURES = 1000
_VERSIONS = ("v2", "v2beta1")
_SERVICE = pb.DESCRIPTOR.services_by_name["KeyManagementService"]


class KmsPlugin:
    """A client of one KMS v2 plugin. `on_key` is called when it recovers, as values may have become readable."""

    def __init__(self, chosen: Kms, clock: Clock, on_key: Callable[[], None]) -> None:
        self.envelopes = KmsEnvelopeProvider(chosen.name)
        self._name = chosen.name
        self._seconds = chosen.seconds
        self._channel = Http2Channel(chosen.endpoint)
        self._clock = clock
        self._on_key = on_key
        self._ends = 0.0
        self._asked = -HEALTHY_POLL_SECONDS
        self._problem: str | None = None
        self._asking = asyncio.Lock()
        #: Keys that could not be unwrapped, until when, and why. Thousands of values may share one, and each would wait
        #: for a plugin that does not respond.
        self._refused: dict[EncryptedDek, tuple[float, str]] = {}

    async def problem(self) -> str:
        """Returns the KMS plugin's health error, or "" if it is healthy. The result is cached briefly."""
        async with self._asking:
            age = self._clock.monotonic() - self._asked
            fresh = _UNHEALTHY_TTL_SECONDS if self._problem else _HEALTHY_TTL_SECONDS
            if self._problem is None or age >= fresh:
                was_ill = self._problem != ""
                self._problem = await self._ask()
                self._asked = self._clock.monotonic()
                if was_ill and not self._problem:
                    self._refused.clear()
                    self._on_key()
            return self._problem

    async def run(self) -> None:
        """Polls the KMS plugin's status forever, to detect key rotation."""
        while True:
            problem = await self.problem()
            if problem:
                log.warning("%s", problem)
                self.envelopes.is_expired = self._clock.monotonic() > self._ends
            await self._clock.sleep(UNHEALTHY_POLL_SECONDS if problem else HEALTHY_POLL_SECONDS)

    async def _ask(self) -> str:
        began = self._clock.monotonic()
        try:
            status: pb.StatusResponse = await self._call("Status", pb.StatusRequest())
        except RpcError as error:
            return (
                f"failed to perform status section of the healthz check for KMS Provider {self._name}, error: {error}"
            )
        problems = []
        if status.healthz != "ok":
            problems.append(f"got unexpected healthz status: {status.healthz}")
        if status.version not in _VERSIONS:
            problems.append(f"expected KMSv2 API version v2, got {status.version}")
        if wrong := key_id_problem(status.key_id):
            problems.append(f'got invalid KMSv2 KeyID hash "{hashed(status.key_id)}": {wrong}')
        else:
            try:
                await self._renew(status.key_id)
                self._ends, self.envelopes.is_expired = began + WRITE_SECONDS, False
            except (RpcError, TransformError) as error:
                problems.append(f"failed to rotate DEK: {error}")
        return f"kmsv2 Provider {self._name} is not healthy, error: {', '.join(problems)}" if problems else ""

    async def _renew(self, key_id: str) -> None:
        """Generates a new DEK seed if the plugin's key ID has changed."""
        current = self.envelopes.current
        if current is not None and current.key_id == key_id:
            return
        seed = os.urandom(SEED_BYTES)
        response: pb.EncryptResponse = await self._call("Encrypt", pb.EncryptRequest(plaintext=seed, uid=uuid4()))
        wrapped = EncryptedDek.of(response.ciphertext, response.key_id, response.annotations)
        if wrapped.key_id != key_id:
            raise TransformError(
                f'its status names the key "{hashed(key_id)}", and it encrypts with "{hashed(response.key_id)}"'
            )
        self.envelopes.use(wrapped, seed)

    async def unwrap(self, wrapped: EncryptedDek) -> None:
        """Has the KMS plugin decrypt a DEK, and caches it in `envelopes`. Raises `TransformError`."""
        until, why = self._refused.get(wrapped, (0.0, ""))
        if self._clock.monotonic() < until:
            raise TransformError(why)
        request = pb.DecryptRequest(
            ciphertext=wrapped.source, uid=uuid4(), key_id=wrapped.key_id, annotations=dict(wrapped.annotations)
        )
        try:
            found: pb.DecryptResponse = await self._call("Decrypt", request)
            self.envelopes.learn(wrapped, found.plaintext)
        except (RpcError, ValueError) as error:
            why = f"failed to decrypt DEK, error: {error}"
            if len(self._refused) >= _MAX_CACHED_FAILURES:
                self._refused.clear()
            self._refused[wrapped] = self._clock.monotonic() + UNHEALTHY_POLL_SECONDS, why
            raise TransformError(why) from None

    async def _call(self, method: str, request: Any) -> Any:
        return await self._channel.unary(_SERVICE, method, request, timeout=self._seconds)

    async def close(self) -> None:
        await self._channel.close()
