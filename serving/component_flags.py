"""The flags that all upstream Kubernetes components have."""

import re
from ssl import TLSVersion

from apimachinery import RELEASE, RELEASES, features
from apimachinery.schema import definitions
from component_base.flags import Flag, FlagError, FlagSet, FlagValues, check_feature_gates, parse_boolean
from component_base.tls_options import TlsOptions, parse_suites
from serving.version import VERSION

_IGNORED_BOOL_FLAGS = """\
contention-profiling log-json-split-stream log-text-split-stream permit-address-sharing
permit-port-sharing profiling"""
_IGNORED_STRING_FLAGS = """\
allow-metric-labels allow-metric-labels-manifest disabled-metrics log-flush-frequency
log-json-info-buffer-size log-text-info-buffer-size min-compatibility-version show-hidden-metrics-for-version
vmodule"""
_TLS_VERSIONS = dict.fromkeys(("", "VersionTLS10", "VersionTLS11", "VersionTLS12"), TLSVersion.TLSv1_2)
_TLS_VERSIONS["VersionTLS13"] = TLSVersion.TLSv1_3


def add_flags(flags: FlagSet, ignored_bools: str = "", ignored_strings: str = "", emulates: bool = False) -> None:
    """Declares the shared flags. `ignored_bools` and `ignored_strings` name additional flags without effect.

    With `emulates`, the component also has --emulated-version, which determines the valid feature gates.
    """
    flags.integer("v", 0, "log level verbosity; 4 or higher enables debug logs", 0)
    flags.choice("logging-format", "text", ("text", "json"), "log format")
    flags.choice("tls-min-version", "", tuple(_TLS_VERSIONS), "minimum TLS version: 1.2 or 1.3")
    help_text = "TLS 1.2 cipher suites, by Go's names (default: ECDHE with AES-GCM or ChaCha20)"
    flags.add(Flag("tls-cipher-suites", (), help_text, "strings", parse_suites, repeated=True))
    help_text = "not supported: OpenSSL takes `Groups` from the file that OPENSSL_CONF names"
    flags.add(Flag("tls-curve-preferences", "", help_text, "ints", _reject_curves))
    flags.boolean("disable-http2-serving", False, "serve only HTTP/1.1; only the apiserver supports HTTP/2")
    flags.integer("http2-max-streams-per-connection", 0, "maximum concurrent HTTP/2 streams per connection (0: 100)", 0)
    if emulates:
        help_text = f"Kubernetes version whose API is served: {', '.join(RELEASES)}"
        flags.add(Flag("emulated-version", RELEASE, help_text, "version", features.parse_version))
        flags.bool_map("feature-gates", "feature gates of --emulated-version to enable or disable")
        flags.validators.append(_check_emulation)
    else:
        help_text = "feature gates to enable or disable; most have no effect here"
        flags.bool_map("feature-gates", help_text, known_gates=features.known_gates)
    flags.add(
        Flag("version", False, "print the version and exit; v1.37.0-NAME overrides it", "bool", _handle_version_flag)
    )
    for name in f"{_IGNORED_BOOL_FLAGS} {ignored_bools}".split():
        flags.boolean(name, False, "accepted, without effect")
    for name in f"{_IGNORED_STRING_FLAGS} {ignored_strings}".split():
        flags.string(name, "", "accepted, without effect")


def _check_emulation(values: FlagValues) -> None:
    release = values["emulated-version"]
    try:
        definitions.schema_path(release)
    except FileNotFoundError as error:
        raise FlagError(f"--emulated-version: {error}") from None
    try:
        check_feature_gates(values["feature-gates"], features.known_gates(release))
    except ValueError as error:
        raise FlagError(f"--feature-gates: {error} (Kubernetes {release})") from None


def apply_emulated_version(values: FlagValues) -> None:
    """Applies --emulated-version and --feature-gates to this process."""
    release = values["emulated-version"]
    features.configure(release, values["feature-gates"])
    # Upstream changes only `emulationMinor`, but Helm and operators choose their behaviour by these two.
    VERSION["minor"] = release.removeprefix("1.")
    VERSION["gitVersion"] = re.sub(r"^v1\.\d+", f"v{release}", VERSION["gitVersion"])


def tls_options(values: FlagValues) -> TlsOptions:
    return TlsOptions(_TLS_VERSIONS[values["tls-min-version"]], suites=values["tls-cipher-suites"])


def max_http2_streams(values: FlagValues) -> int:
    """Returns the maximum number of HTTP/2 streams per connection, or 0 if HTTP/2 is disabled."""
    return 0 if values["disable-http2-serving"] else values["http2-max-streams-per-connection"] or 100


def _reject_curves(text: str) -> str:
    if text:
        raise ValueError("Python cannot order curves; name them as `Groups` in the file of OPENSSL_CONF instead")
    return text


def _handle_version_flag(text: str) -> str:
    if re.fullmatch(rf"v{re.escape(RELEASE)}\.0([-+][\w.+-]+)?", text):
        VERSION["gitVersion"] = text
    elif text[:1] == "v":
        raise ValueError(f"{text!r} does not begin with v{RELEASE}.0, which this is")
    elif text == "raw" or parse_boolean(text):
        print(f"Kubernetes {VERSION['gitVersion']}")
        raise SystemExit(0)
    return text
