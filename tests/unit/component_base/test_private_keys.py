"""Keys of users are checked without a search for primes, and broken ones are never used."""

from __future__ import annotations

from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from component_base import jwt
from component_base.private_keys import can_sign, load_key
from tests.unit.component_base.rsa_keys import A, B, C, pem


def test_a_good_key_signs() -> None:
    assert can_sign(load_key(pem(B, C)))
    assert can_sign(ec.generate_private_key(ec.SECP256R1()))


def test_invalid_keys_are_detected_without_primality_test() -> None:
    key = load_key(pem(A * B, C))
    assert not can_sign(key)


def test_tokens_are_never_signed_with_such_a_key(tmp_path: Path) -> None:
    (file := tmp_path / "sa.key").write_bytes(pem(A * B, C))
    with pytest.raises(ValueError, match=r"sa\.key .* its signatures are wrong"):
        jwt.load_private_key(file)


@pytest.mark.parametrize("part", ["d", "dmp1", "dmq1", "iqmp"])
def test_inconsistent_key_is_rejected(part: str) -> None:
    with pytest.raises(ValueError, match="inconsistent RSA key parameters"):
        load_key(pem(B, C, **{part: 3}))
