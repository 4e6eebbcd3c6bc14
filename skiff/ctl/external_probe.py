"""Makes the test connections of `skiffctl trace external …` from this machine, without credentials or HTTP proxies."""

import asyncio
import errno
import socket
import ssl
from urllib.parse import quote

import h11

from component_base.http1_messages import GetRequest
from diagnostics.trace.attempts import TIMEOUT_SECONDS, Attempt, Request

RESPONSE_TIMEOUT_SECONDS = 8


async def probe_from_here(request: Request, verify: bool = True) -> Attempt:
    """Implements `attempts.ExternalProbe`. If the certificate is not trusted, reports that and tries without."""
    try:
        return await _send(request, verify)
    except ssl.SSLCertVerificationError as error:
        return (await probe_from_here(request, verify=False))._replace(tls_error=error.verify_message.rstrip("."))
    except ssl.SSLError as error:
        return Attempt("failed", tls_error=str(error.reason))
    except (socket.gaierror, UnicodeError):
        return Attempt("could not resolve the name")
    except TimeoutError:
        return Attempt("timed out")
    except ConnectionRefusedError:
        return Attempt("was refused")
    except OSError as error:
        return Attempt("found no route" if error.errno in (errno.EHOSTUNREACH, errno.ENETUNREACH) else "failed")
    except h11.ProtocolError:
        return Attempt("failed")


async def _send(request: Request, verify: bool) -> Attempt:
    async with asyncio.timeout(TIMEOUT_SECONDS):
        reader, writer = await asyncio.open_connection(request.address, request.port)
    try:
        peer = (writer.get_extra_info("peername") or [""])[0]
        if not request.scheme:
            return Attempt("succeeded", peer=peer)
        async with asyncio.timeout(RESPONSE_TIMEOUT_SECONDS):
            if request.scheme == "https":
                tls = ssl.create_default_context()
                if not verify:
                    tls.check_hostname = False
                    tls.verify_mode = ssl.CERT_NONE
                await writer.start_tls(tls, server_hostname=request.host)
            host = f"[{request.host}]" if ":" in request.host else request.host
            path = quote(request.path, safe="/%:@!$&'()*+,;=")
            get = GetRequest(host, path)
            writer.write(get.encoded)
            return Attempt("succeeded", await get.read_status(reader), peer=peer)
    finally:
        writer.transport.abort()
