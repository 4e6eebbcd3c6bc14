"""Which versions and cipher suites of TLS a server allows. Flags have Go's names of suites, OpenSSL has its own."""

import _ssl
import ctypes
import ssl
from dataclasses import dataclass
from typing import Final

#: The ciphers of TLS 1.2 by Go's names, as OpenSSL calls them.
_CIPHERS: Final = {
    "AES_128_GCM_SHA256": "AES128-GCM-SHA256",
    "AES_256_GCM_SHA384": "AES256-GCM-SHA384",
    "AES_128_CBC_SHA": "AES128-SHA",
    "AES_128_CBC_SHA256": "AES128-SHA256",
    "AES_256_CBC_SHA": "AES256-SHA",
}
_CHACHA_CIPHERS: Final = dict.fromkeys(("CHACHA20_POLY1305", "CHACHA20_POLY1305_SHA256"), "CHACHA20-POLY1305")
#: Suites without forward secrecy are included, since users may list them.
_SUITES: Final = {f"TLS_RSA_WITH_{name}": cipher for name, cipher in _CIPHERS.items()} | {
    f"TLS_ECDHE_{key}_WITH_{name}": f"ECDHE-{key}-{cipher}"
    for key in ("ECDSA", "RSA")
    for name, cipher in (_CIPHERS | _CHACHA_CIPHERS).items()
}
#: Forward secrecy and authenticated encryption only, so no CBC (RFC 9325, 4.2). The level is Python's default.
_DEFAULT_CIPHERS: Final = "@SECLEVEL=2:ECDHE+AESGCM:ECDHE+CHACHA20"
_SSL_CTRL_SET_SESS_CACHE_MODE, _SSL_SESS_CACHE_OFF = 44, 0
_TLS13_SUITES: Final = ("TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256")


@dataclass(frozen=True, slots=True)
class TlsOptions:
    """The TLS versions and cipher suites that a server allows.

    `suites` are Go's names; the default is ECDHE with AES-GCM or ChaCha20. All TLS 1.3 suites are always allowed.
    """

    min_version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_2
    max_version: ssl.TLSVersion = ssl.TLSVersion.MAXIMUM_SUPPORTED
    suites: tuple[str, ...] = ()

    def apply(self, context: ssl.SSLContext) -> None:
        tls12_ciphers = [_SUITES[name] for name in self.suites if name in _SUITES]
        # If only TLS 1.3 suites are listed, older versions have no usable suite.
        context.minimum_version = ssl.TLSVersion.TLSv1_3 if self.suites and not tls12_ciphers else self.min_version
        context.maximum_version = self.max_version
        context.set_ciphers(":".join(tls12_ciphers) or _DEFAULT_CIPHERS)
        _disable_session_cache(context)


def _disable_session_cache(context: ssl.SSLContext) -> None:
    """Keeps OpenSSL from storing 20,000 sessions of TLS 1.2, each with whatever certificates its client sent.

    Clients still resume with tickets, which is all that Go's servers offer. Python's ssl module has no switch for it.
    """
    try:
        control = ctypes.CDLL(_ssl.__file__).SSL_CTX_ctrl
    except (AttributeError, OSError):  # OpenSSL is linked statically
        return
    control.argtypes = ctypes.c_void_p, ctypes.c_int, ctypes.c_long, ctypes.c_void_p
    native = ctypes.c_void_p.from_address(id(context) + object.__basicsize__)  # the first field of Python's object
    control(native, _SSL_CTRL_SET_SESS_CACHE_MODE, _SSL_SESS_CACHE_OFF, None)


DEFAULT_TLS_OPTIONS: Final = TlsOptions()


def parse_suites(text: str) -> tuple[str, ...]:
    """Parses comma-separated Go cipher suite names. Raises ValueError for a suite that OpenSSL lacks."""
    names = tuple(name.strip() for name in text.split(",") if name.strip())
    unknown = [name for name in names if name not in _SUITES and name not in _TLS13_SUITES]
    if unknown:
        raise ValueError(f"unexpected TLS cipher suite {unknown[0]!r}; give Go's names, such as {_TLS13_SUITES[0]}")
    return names
