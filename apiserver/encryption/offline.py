"""Decodes stored objects without a running apiserver, for `skiff restore --namespace`."""

from collections.abc import Iterable
from pathlib import Path

import orjson

from apimachinery import Obj
from apiserver.encryption.ciphers import TransformError
from apiserver.encryption.key_manager import EncryptionManager, add_flags
from apiserver.encryption.store import decrypt_to_json, resource_for_etcd_key
from component_base.clock import SystemClock
from component_base.flags import FlagSet

__all__ = ["decode_stored", "resource_for_etcd_key"]


async def decode_stored(items: Iterable[tuple[bytes, bytes]], encryption_config: Path | None) -> dict[str, Obj]:
    """Decrypts and decodes (key, value) pairs of the datastore. Returns objects by key. Raises ValueError, OSError."""
    flags = FlagSet("apiserver", "")
    add_flags(flags)
    encryption = EncryptionManager(
        flags.parse([f"--encryption-provider-config={encryption_config or ''}"]), SystemClock()
    )
    objects = {}
    try:
        for key, value in items:
            try:
                objects[key.decode()] = orjson.loads(await decrypt_to_json(key, value, encryption))
            except TransformError as error:
                raise ValueError(f"{key.decode()}: {error}") from error
    finally:
        await encryption.close()
    return objects
