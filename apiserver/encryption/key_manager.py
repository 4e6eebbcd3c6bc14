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
    hash_key_id,
    validate_key_id,
)
from apiserver.encryption.configuration import KmsConfiguration
from apiserver.encryption.providers import ProvidersByResource
from component_base.clock import Clock
from component_base.flags import FlagSet, FlagValues
from component_base.grpcio.channel import GrpcioChannel
from component_base.rng import uuid4
from component_base.rpc import RpcError
from component_base.tasks import spawn
from skiff_pb.kms import service_pb2 as pb

#: Name of the health check for all plugins.
HEALTH_CHECK_NAME = "kms-providers"
_FLAG = "encryption-provider-config"


def add_flags(flags: FlagSet) -> None:
    flags.string(_FLAG, "", "path to the EncryptionConfiguration for encryption at rest")
    flags.boolean(f"{_FLAG}-automatic-reload", False, "reload the encryption configuration when it changes")


class EncryptionManager:
    """The active encryption-at-rest configuration. Does nothing without `--encryption-provider-config`."""

    def __init__(self, values: FlagValues, clock: Clock) -> None:
        """Loads the file that `--encryption-provider-config` names, if any.

        Raises OSError, or ValueError naming the flag.
        """
        self._auto_reload = bool(values[f"{_FLAG}-automatic-reload"])
        self._clock = clock
        #: Called when values may have become readable; set before `prepare`.
        self.on_keys_changed: Callable[[], None] = lambda: None
        self.rules = ProvidersByResource({})
        self._plugins: list[KmsPlugin] = []
        self._tasks: list[asyncio.Task[None]] = []
        self._file: ReloadableFile | None = None
        if values[_FLAG]:
            self._file = ReloadableFile(_FLAG, values[_FLAG], "encryption", clock)
            self.rules, self._plugins = self._file.load_initial(self._build_providers)
        elif self._auto_reload:
            raise ValueError(f"--{_FLAG}-automatic-reload must be set with --{_FLAG}")

    def _build_providers(self, content: bytes) -> "tuple[ProvidersByResource, list[KmsPlugin]]":
        plugins: list[KmsPlugin] = []

        def plugin(config: configuration.KmsConfiguration) -> providers.EncryptionProvider:
            plugins.append(KmsPlugin(config, self._clock, lambda: self.on_keys_changed()))
            return plugins[-1].envelopes

        return providers.build(configuration.parse(content), plugin), plugins

    @property
    def has_health_check(self) -> bool:
        """Whether the `kms-providers` health check is registered."""
        return self._auto_reload or bool(self._plugins)

    async def check(self) -> str:
        """Returns the KMS plugins' health errors, or "" if all are healthy."""
        return ", ".join([problem for plugin in self._plugins if (problem := await plugin.check_health())])

    async def prepare(self) -> None:
        """Starts polling the KMS plugins and awaits their first status, so keys are known before etcd is read."""
        self._start_polling()
        await self.check()

    def _start_polling(self) -> None:
        self._tasks = [spawn(plugin.run(), f"poll {plugin.envelopes.name}") for plugin in self._plugins]

    async def run(self) -> None:
        """Reloads the configuration whenever it changes, if automatic reload is enabled."""
        if self._file is not None and self._auto_reload:
            await self._file.run(self.reload)

    async def reload(self, content: bytes) -> None:
        """Replaces the encryption-at-rest providers with those of the EncryptionConfiguration in `content`.

        Raises ValueError and keeps the current providers if it is invalid or one of its KMS plugins is unhealthy.
        """
        rules, plugins = self._build_providers(content)
        if problem := ", ".join([message for plugin in plugins if (message := await plugin.check_health())]):
            await _close(plugins)
            raise ValueError(f"health check for new transformers failed: {problem}")
        old = self._plugins
        self._plugins = plugins
        self.rules = rules
        for task in self._tasks:
            task.cancel()
        self._start_polling()
        await _close(old)
        self.on_keys_changed()

    async def fetch_dek(self, missing: DekNotCachedError) -> None:
        for plugin in self._plugins:
            if plugin.envelopes is missing.provider:
                await plugin.unwrap(missing.encrypted_dek)
                return
        raise TransformError(f"the KMS provider {missing} is no longer configured")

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
DEK_VALIDITY_SECONDS = 180.0
SEED_BYTES = 32
_MAX_CACHED_FAILURES = 1000
_VERSIONS = ("v2", "v2beta1")
_SERVICE = pb.DESCRIPTOR.services_by_name["KeyManagementService"]


class KmsPlugin:
    """A client of one KMS v2 plugin. `on_key` is called when it recovers, as values may have become readable."""

    def __init__(self, config: KmsConfiguration, clock: Clock, on_key: Callable[[], None]) -> None:
        self.envelopes = KmsEnvelopeProvider(config.name)
        self._name = config.name
        self._timeout = config.timeout_seconds
        self._channel = GrpcioChannel(config.endpoint)
        self._clock = clock
        self._on_key = on_key
        self._dek_expires_at = 0.0
        self._last_checked = -HEALTHY_POLL_SECONDS
        self._health_error: str | None = None
        self._status_lock = asyncio.Lock()
        #: Keys that could not be unwrapped, until when, and why. Thousands of values may share one, and each would wait
        #: for a plugin that does not respond.
        self._decrypt_failures: dict[EncryptedDek, tuple[float, str]] = {}

    async def check_health(self) -> str:
        """Returns the KMS plugin's health error, or "" if it is healthy. The result is cached briefly."""
        async with self._status_lock:
            age = self._clock.monotonic() - self._last_checked
            ttl = _UNHEALTHY_TTL_SECONDS if self._health_error else _HEALTHY_TTL_SECONDS
            if self._health_error is None or age >= ttl:
                was_unhealthy = self._health_error != ""
                self._health_error = await self._probe_status()
                self._last_checked = self._clock.monotonic()
                if was_unhealthy and not self._health_error:
                    self._decrypt_failures.clear()
                    self._on_key()
            return self._health_error

    async def run(self) -> None:
        """Polls the KMS plugin's status forever, to detect key rotation."""
        while True:
            problem = await self.check_health()
            if problem:
                log.warning("%s", problem)
                self.envelopes.is_expired = self._clock.monotonic() > self._dek_expires_at
            await self._clock.sleep(UNHEALTHY_POLL_SECONDS if problem else HEALTHY_POLL_SECONDS)

    async def _probe_status(self) -> str:
        start = self._clock.monotonic()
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
        if message := validate_key_id(status.key_id):
            problems.append(f'got invalid KMSv2 KeyID hash "{hash_key_id(status.key_id)}": {message}')
        else:
            try:
                await self._rotate_dek(status.key_id)
                self._dek_expires_at = start + DEK_VALIDITY_SECONDS
                self.envelopes.is_expired = False
            except (RpcError, TransformError) as error:
                problems.append(f"failed to rotate DEK: {error}")
        return f"kmsv2 Provider {self._name} is not healthy, error: {', '.join(problems)}" if problems else ""

    async def _rotate_dek(self, key_id: str) -> None:
        """Generates a new DEK seed if the plugin's key ID has changed."""
        current = self.envelopes.current
        if current is not None and current.key_id == key_id:
            return
        seed = os.urandom(SEED_BYTES)
        response: pb.EncryptResponse = await self._call("Encrypt", pb.EncryptRequest(plaintext=seed, uid=uuid4()))
        encrypted_dek = EncryptedDek.of(response.ciphertext, response.key_id, response.annotations)
        if encrypted_dek.key_id != key_id:
            raise TransformError(
                f'its status names the key "{hash_key_id(key_id)}", '
                f'and it encrypts with "{hash_key_id(response.key_id)}"'
            )
        self.envelopes.set_current_dek(encrypted_dek, seed)

    async def unwrap(self, encrypted_dek: EncryptedDek) -> None:
        """Has the KMS plugin decrypt a DEK, and caches it in `envelopes`. Raises `TransformError`."""
        until, reason = self._decrypt_failures.get(encrypted_dek, (0.0, ""))
        if self._clock.monotonic() < until:
            raise TransformError(reason)
        request = pb.DecryptRequest(
            ciphertext=encrypted_dek.source,
            uid=uuid4(),
            key_id=encrypted_dek.key_id,
            annotations=dict(encrypted_dek.annotations),
        )
        try:
            response: pb.DecryptResponse = await self._call("Decrypt", request)
            self.envelopes.cache_dek(encrypted_dek, response.plaintext)
        except (RpcError, ValueError) as error:
            reason = f"failed to decrypt DEK, error: {error}"
            if len(self._decrypt_failures) >= _MAX_CACHED_FAILURES:
                self._decrypt_failures.clear()
            self._decrypt_failures[encrypted_dek] = self._clock.monotonic() + UNHEALTHY_POLL_SECONDS, reason
            raise TransformError(reason) from None

    async def _call(self, method: str, request: Any) -> Any:
        return await self._channel.unary(_SERVICE, method, request, timeout=self._timeout)

    async def close(self) -> None:
        await self._channel.close()
