"""Translates pip's settings for indexes and the network into environment variables for uv, which ignores pip.conf."""

import os
from optparse import Values
from pathlib import Path


class UntranslatableError(Exception):
    """Only pip can follow the user's settings. The message says why."""


def read() -> Values:
    """Returns the options that `pip install` gets from all its configuration files and variables.

    This calls pip's own parser, which is not a public interface. `pip config list` is one, but it prints nothing if
    `quiet` is set, and does not say which of several values applies.
    """
    from pip._internal.commands import create_command

    options: Values = create_command("install").parse_args([])[0]
    return options


def uv_settings() -> tuple[list[str], dict[str, str]]:
    """Returns the flags and the whole environment with which `uv pip install` uses the same sources as pip.

    URLs are in the environment, since they may contain passwords and all users can read a command line. uv reads
    ~/.netrc and the usual proxy variables itself. Raises UntranslatableError.
    """
    try:
        options = read()
        _check_translatable(options)
        # The user's settings for uv could turn off the hashes, or choose another Python.
        environment = {name: value for name, value in os.environ.items() if not name.startswith("UV_")}
        _set_sources(environment, options)
        _set_network(environment, options)
        return ["--no-config", *(["--no-index"] if options.no_index else [])], environment
    except (ImportError, AttributeError, TypeError) as error:
        raise UntranslatableError(f"the settings of this version of pip cannot be read ({error})") from error


def _check_translatable(options: Values) -> None:
    if options.format_control.no_binary:
        raise UntranslatableError("pip's settings include no-binary")
    # Plain constraints have nothing to choose, since every version is pinned. But these files can also name an index.
    for name in (*options.constraints, *options.requirements):
        if not os.path.isfile(name):
            raise UntranslatableError("pip's settings name requirements or constraints that are not a local file")
        if any(line.lstrip().startswith(b"-") for line in Path(name).read_bytes().splitlines()):
            raise UntranslatableError(f"{name} contains options for pip")


def _set_sources(environment: dict[str, str], options: Values) -> None:
    if options.find_links:
        environment["UV_FIND_LINKS"] = ",".join(map(os.path.expanduser, options.find_links))
    if options.no_index:
        return
    # uv takes a version from the first index that has it, and asks its default index last. pip's main index goes first,
    # since extra ones such as Raspberry Pi OS's piwheels have their own builds. The hashes make any order safe.
    indexes: list[str] = [options.index_url, *options.extra_index_urls]
    *first, last = indexes
    environment["UV_INDEX_STRATEGY"] = "unsafe-first-match"
    environment["UV_DEFAULT_INDEX"] = last
    if first:
        environment["UV_INDEX"] = " ".join(first)


def _set_network(environment: dict[str, str], options: Values) -> None:
    environment["UV_HTTP_TIMEOUT"] = str(max(30, round(options.timeout)))  # 30 s is uv's default
    environment["UV_SYSTEM_CERTS"] = "true"
    if options.trusted_hosts:
        environment["UV_INSECURE_HOST"] = " ".join(options.trusted_hosts)
    bundle = options.cert or environment.get("REQUESTS_CA_BUNDLE") or environment.get("CURL_CA_BUNDLE")
    if bundle:
        environment["SSL_CERT_DIR" if os.path.isdir(bundle) else "SSL_CERT_FILE"] = bundle
    if options.client_cert:
        environment["SSL_CLIENT_CERT"] = options.client_cert
    if options.proxy:
        for name in list(environment):
            if name.lower() in ("http_proxy", "https_proxy", "all_proxy", "no_proxy"):
                del environment[name]
        environment["HTTP_PROXY"] = environment["HTTPS_PROXY"] = options.proxy
