"""Creates restic repositories that open at once: `restic init` chooses a key that costs each command half a second."""

import hashlib
import json
import os
from base64 import b64encode
from pathlib import Path

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305


def create_repository(directory: Path, password: str, n: int = 128, r: int = 1, p: int = 1) -> None:
    """Writes a key with these costs of scrypt, and a configuration, in the format of restic's design document."""
    for name in ("data", "index", "keys", "locks", "snapshots"):
        (directory / name).mkdir(parents=True)
    salt, main = os.urandom(64), os.urandom(64)
    derived = hashlib.scrypt(password.encode(), salt=salt, n=n, r=r, p=p, maxmem=64 << 20, dklen=64)
    data = _seal(derived, {"encrypt": main[:32], "mac": {"k": main[32:48], "r": main[48:]}})
    key = _encode({"kdf": "scrypt", "N": n, "r": r, "p": p, "salt": salt, "data": data})
    (directory / "keys" / hashlib.sha256(key).hexdigest()).write_bytes(key)
    config = {"version": 2, "id": os.urandom(32).hex(), "chunker_polynomial": "3da3358b4dc173"}
    (directory / "config").write_bytes(_seal(main, config))


def flip_bit(file: Path) -> None:
    content = bytearray(file.read_bytes())
    content[len(content) // 2] ^= 1
    file.chmod(0o600)
    file.write_bytes(content)


def _encode(value: object) -> bytes:
    return json.dumps(value, default=lambda data: b64encode(data).decode()).encode()


def _seal(key: bytes, value: object) -> bytes:
    nonce = os.urandom(16)
    ciphertext = Cipher(algorithms.AES(key[:32]), modes.CTR(nonce)).encryptor().update(_encode(value))
    pad = Cipher(algorithms.AES(key[32:48]), modes.ECB()).encryptor().update(nonce)
    return nonce + ciphertext + Poly1305.generate_tag(key[48:] + pad, ciphertext)
