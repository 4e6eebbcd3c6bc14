"""Loads private keys that users have written, in less than a millisecond.

`cryptography` checks whether the factors of an RSA key are prime. This takes up to a second for 4096 bits and minutes
for longer keys, and it blocks the whole process. Without this check OpenSSL might hang when it uses the key, so
`load_key` checks the parameters itself, and `can_sign` tests the key.
"""

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes

#: The largest RSA key that OpenSSL supports.
MAX_RSA_BITS = 16384


def load_key(pem: bytes) -> PrivateKeyTypes:
    """Loads an unencrypted PEM private key.

    Raises ValueError, TypeError or UnsupportedAlgorithm if it is malformed, encrypted or inconsistent.
    """
    key = serialization.load_pem_private_key(pem, password=None, unsafe_skip_rsa_key_validation=True)
    if isinstance(key, rsa.RSAPrivateKey) and not _is_consistent(key.private_numbers()):
        raise ValueError("inconsistent RSA key parameters")
    return key


def can_sign(key: PrivateKeyTypes) -> bool:
    """Whether an RSA key from `load_key` makes valid signatures, as it does if its factors are prime. Takes 2 ms for
    2048 bits, and half a second for the longest keys. True for keys of other kinds.
    """
    if not isinstance(key, rsa.RSAPrivateKey):
        return True
    if key.key_size > MAX_RSA_BITS:
        return False
    try:
        signature = key.sign(b"", padding.PKCS1v15(), hashes.SHA256())
        key.public_key().verify(signature, b"", padding.PKCS1v15(), hashes.SHA256())
    except (ValueError, InvalidSignature):
        return False
    return True


def _is_consistent(numbers: rsa.RSAPrivateNumbers) -> bool:
    p = numbers.p
    q = numbers.q
    d = numbers.d
    e = numbers.public_numbers.e
    n = numbers.public_numbers.n
    return (
        min(p, q) > 2
        and n % 2 == 1
        and p * q == n
        and d < n
        and e * d % (p - 1) == 1
        and e * d % (q - 1) == 1
        and (numbers.dmp1, numbers.dmq1) == (d % (p - 1), d % (q - 1))
        and numbers.iqmp * q % p == 1
    )
