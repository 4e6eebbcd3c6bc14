"""The child process of `order.py`: orders one certificate with certbot's `acme` library."""

import ssl
import sys
import tempfile
from contextlib import ExitStack
from datetime import datetime
from typing import Any

import msgspec
import requests
from acme import challenges, client, crypto_util, errors, messages
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from josepy.jwa import ES256
from josepy.jwk import JWK

from component_base.clock import SystemClock
from component_base.pki import private_pem
from controller_manager.addons.automatic_https.order import MAX_ERROR_LENGTH, Challenge, Failed, Issued, OrderRequest

REQUEST_SECONDS, VALIDATION_SECONDS = 30, 180
#: The wait after status 429 without a Retry-After header.
RATE_LIMIT_SECONDS = 3600
MAX_NONCE_RETRIES = 5


class AcmeNetwork(client.ClientNetwork):
    """Adds two things to the library's transport: it keeps the Retry-After of errors, and retries bad nonces longer."""

    def __init__(self, account_key: str, ca_file: str | None) -> None:
        # The library passes this value on to `requests`, which also takes a path.
        verify: Any = ca_file or True
        key = JWK.load(account_key.encode())
        super().__init__(key, alg=ES256, verify_ssl=verify, user_agent="skiff", timeout=REQUEST_SECONDS)
        self.retry_after = 0.0
        self.session.hooks["response"].append(self._record_retry_after)

    def _record_retry_after(self, response: requests.Response, **_: object) -> None:
        if response.status_code in (429, 503):
            default = RATE_LIMIT_SECONDS if response.status_code == 429 else 0
            self.retry_after = client.ClientV2.retry_after(response, default).timestamp() - SystemClock().now()

    def post(self, *args: Any, **kwargs: Any) -> requests.Response:
        for _ in range(MAX_NONCE_RETRIES):
            try:
                return super().post(*args, **kwargs)
            except messages.Error as error:
                if error.code != "badNonce":
                    raise
        return super().post(*args, **kwargs)


def _log_in(request: OrderRequest, network: AcmeNetwork) -> client.ClientV2:
    """Registers the account, or finds the existing one and updates its contact."""
    acme = client.ClientV2(client.ClientV2.get_directory(request.settings.server, network), network)
    registration = messages.NewRegistration.from_data(email=request.settings.email, terms_of_service_agreed=True)
    try:
        acme.new_account(registration)
    except errors.ConflictError as existing:
        account = acme.query_registration(
            messages.RegistrationResource(uri=existing.location, body=messages.Registration())
        )
        if account.body.contact and account.body.contact != registration.contact:  # some CAs store no contact
            acme.update_registration(account, messages.Registration(contact=registration.contact))
    return acme


def _order(request: OrderRequest, network: AcmeNetwork, cleanup: ExitStack) -> Issued | Failed:
    acme = _log_in(request, network)
    key = ec.generate_private_key(ec.SECP256R1())
    key_pem = private_pem(key)
    order = acme.new_order(crypto_util.make_csr(key_pem, [request.host]))
    kind = challenges.DNS01 if request.zone else challenges.HTTP01
    hint = "the name must resolve to this cluster, with port 80 open to the CA, or else be in a zone for DNS-01"
    for authorization in order.authorizations:
        if authorization.body.status == messages.STATUS_VALID:
            continue
        offered = [body for body in authorization.body.challenges if isinstance(body.chall, kind)]
        if not offered:
            return Failed(f"the CA offers no {kind.typ.upper()} challenge")
        response, validation = offered[0].response_and_validation(network.key)
        if request.zone is None:
            _send(Challenge(validation))
            if not sys.stdin.readline():
                sys.exit(1)  # the parent has exited
        else:
            from controller_manager.addons.automatic_https import dns_challenge  # late: HTTP-01 needs no providers

            record = f"_acme-challenge.{request.host.removeprefix('*.')}"
            hint = f"the CA must be able to look up the TXT record {record}"
            try:
                if not dns_challenge.publish(request.zone, record, validation, cleanup):
                    hint = f"{record} did not appear; check the zone's permissions, or raise its propagation-seconds"
            except dns_challenge.DnsProviderError as error:
                return Failed(str(error))
        acme.answer_challenge(offered[0], response)
    deadline = datetime.fromtimestamp(SystemClock().now() + VALIDATION_SECONDS)  # noqa: DTZ006 - as the library compares it
    try:
        chain = acme.poll_and_finalize(order, deadline).fullchain_pem
    except errors.ValidationError as error:
        bodies = (body for authorization in error.failed_authzrs for body in authorization.body.challenges)
        details = "; ".join(str(body.error.detail) for body in bodies if body.error is not None)
        return Failed(f"validation failed; {hint}: {details}"[:MAX_ERROR_LENGTH])
    if x509.load_pem_x509_certificates(chain.encode())[0].public_key() != key.public_key():
        return Failed("the CA returned a certificate for another key")
    return Issued(chain, key_pem.decode())


def _describe(error: Exception, server: str) -> str:
    match error:
        case errors.IssuanceError():
            return _describe(error.error, server)
        case messages.Error():
            return f"the CA responded with {error.code or error.typ}: {error.detail}"
        case errors.TimeoutError():
            return f"the CA did not finish within {VALIDATION_SECONDS} s"
        case requests.exceptions.SSLError():
            return f"TLS to {server} failed; a private CA needs `skiff up --acme-ca-file`: {error}"
    return f"request to {server} failed: {error or type(error).__name__}"


def _send(message: Challenge | Issued | Failed) -> None:
    sys.stdout.buffer.write(msgspec.json.encode(message) + b"\n")
    sys.stdout.buffer.flush()


def main() -> None:
    request = msgspec.json.decode(sys.stdin.readline(), type=OrderRequest)
    # The file has no name, so nothing is left behind when this process is killed.
    with tempfile.TemporaryFile(buffering=0) as bundle:
        bundle.write(request.settings.ca.encode())
        ca_file = f"/proc/self/fd/{bundle.fileno()}" if request.settings.ca else ssl.get_default_verify_paths().cafile
        network = AcmeNetwork(request.account_key, ca_file)
        try:
            with ExitStack() as cleanup:  # the parent kills this process once it has the result
                result = _order(request, network, cleanup)
            _send(result)
        except Exception as error:  # noqa: BLE001 - the library raises many types, and each must become an event
            _send(Failed(_describe(error, request.settings.server)[:MAX_ERROR_LENGTH], network.retry_after))


if __name__ == "__main__":
    main()
