"""The options of `skiff up` for Ingresses, Gateways and automatic HTTPS. They apply to the whole cluster."""

import importlib.util
import os
import re
from ipaddress import ip_network

import click

from contracts.ingress_settings import TO_FILE, is_valid_hsts
from skiff.errors import CommandError
from skiff.node.addons.ingress_settings import read_ca_bundle


def _email(_context: click.Context, _option: click.Parameter, value: str | None) -> str | None:
    if value and not re.fullmatch(r"[\w.+'=-]+@[\w-]+(\.[\w-]+)+", value, re.ASCII):
        raise click.BadParameter(f"{value!r} is not an email address; '' turns automatic HTTPS off")
    if value and importlib.util.find_spec("acme") is None:
        raise click.BadParameter("the Python package acme is missing; install skiff-cluster[cluster]")
    return value


def _server(_context: click.Context, _option: click.Parameter, value: str | None) -> str | None:
    if value and not re.fullmatch(r"https://([\w.-]+|\[[\da-fA-F]*:[\da-fA-F:]+\])(:\d{1,5})?(/\S*)?", value, re.ASCII):
        raise click.BadParameter(f"{value!r} must look like https://ca.example/acme/directory")
    return value


def _ca_file(_context: click.Context, _option: click.Parameter, value: str | None) -> str | None:
    if not value:
        return value
    try:
        read_ca_bundle(value)
    except CommandError as error:
        raise click.BadParameter(str(error).partition(": ")[2]) from None
    return os.path.abspath(value)


def _cidrs(_context: click.Context, _option: click.Parameter, value: str | None) -> str | None:
    if value is None:
        return None
    try:
        return ",".join(str(ip_network(cidr)) for cidr in value.replace(",", " ").split())
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def _hsts(_context: click.Context, _option: click.Parameter, value: str | None) -> str | None:
    if value and not is_valid_hsts(value):
        raise click.BadParameter(
            f"{value!r} must look like 'max-age=15552000' or 'max-age=15552000; includeSubDomains'"
        )
    return value


ACME_EMAIL = click.option(
    "--acme-email",
    metavar="ADDRESS",
    callback=_email,
    help="Turn on automatic HTTPS: Ingresses and Gateways without a certificate get one by ACME. Registers this "
    "contact address and accepts the CA's terms of service. '' turns it off.",
)
ACME_SERVER = click.option(
    "--acme-server",
    metavar="URL",
    callback=_server,
    help="ACME directory for automatic HTTPS; choosing one accepts its CA's terms of service. Default: Let's Encrypt.",
)
ACME_CA_FILE = click.option(
    "--acme-ca-file",
    metavar="FILE",
    callback=_ca_file,
    help="CA bundle that verifies a private --acme-server; it is copied into the cluster. Default: the host's CAs.",
)
TRUSTED_PROXIES = click.option(
    "--ingress-trusted-proxies",
    metavar="CIDRS",
    callback=_cidrs,
    help="Proxies whose X-Forwarded-For and X-Forwarded-Proto headers Ingresses and Gateways accept, comma-separated; "
    "'' trusts none.",
)
DENY_FROM = click.option(
    "--ingress-deny-from",
    metavar="CIDRS",
    callback=_cidrs,
    help="Clients that all Ingresses and Gateways deny, also behind trusted proxies, comma-separated; '' denies none.",
)
ACCESS_LOG = click.option(
    "--ingress-access-log",
    type=click.Choice(["memory", TO_FILE]),
    help="Where nodes keep the access log of Ingresses and Gateways. `memory` (default): recent lines, for `skiffctl "
    "access-log`. `file`: also in /var/log/skiff/ingress/access.log, for fail2ban or CrowdSec.",
)
HSTS = click.option(
    "--ingress-hsts",
    metavar="DIRECTIVES",
    callback=_hsts,
    help="Add this Strict-Transport-Security header to HTTPS responses of Ingresses and Gateways, such as "
    "max-age=15552000. Browsers remember it for that many seconds. Default: '', which adds none.",
)
