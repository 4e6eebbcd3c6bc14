"""TLS that accepts any client certificate, for applications that check it themselves.

OpenSSL's own check can only close the connection: the client gets no explanation, and a valid token beside the
certificate does not help. Go's servers can request certificates without checking them (RequestClientCert). OpenSSL can,
too, but Python's ssl module does not offer it.
"""

import _ssl
import ctypes
import logging
import ssl
from collections.abc import Sequence
from pathlib import Path

log = logging.getLogger(__name__)

_VerifyCallback = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p)

#: Accepts whatever OpenSSL would check. Kept in a global, since contexts may call it as long as they exist.
_accept_all = _VerifyCallback(lambda store_context, argument: 1)


def accept(context: ssl.SSLContext, ca_files: Sequence[Path]) -> None:
    """Makes `context` accept every certificate; the client must still prove that it has the key.

    Clients are told the subjects in `ca_files`, so that browsers and Go's clients choose one of their certificates.

    If OpenSSL is linked statically into the interpreter and cannot be called, the strict check stays.
    """
    try:
        openssl = ctypes.CDLL(_ssl.__file__)
        setter = openssl.SSL_CTX_set_cert_verify_callback
    except (AttributeError, OSError) as error:
        log.warning("clients with certificates from unknown CAs cannot connect: %s", error)
        return
    setter.argtypes = (ctypes.c_void_p, _VerifyCallback, ctypes.c_void_p)
    setter.restype = None
    native = ctypes.c_void_p.from_address(id(context) + object.__basicsize__)  # the first field of Python's object
    setter(native, _accept_all, None)
    openssl.SSL_load_client_CA_file.restype = ctypes.c_void_p
    names = ctypes.c_void_p(openssl.SSL_load_client_CA_file(bytes(ca_files[0])))
    for file in ca_files[1:] if names else ():
        openssl.SSL_add_file_cert_subjects_to_stack(names, bytes(file))
    openssl.SSL_CTX_set_client_CA_list(native, names)
