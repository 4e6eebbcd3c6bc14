"""Selects the environment variables that a repository's storage backend reads. Pure.

A schedule stores them, and passes them to the other control-plane nodes.
An administrator's environment often has other secrets with the same prefixes, so they are listed by name.
Source: "Environment Variables" in restic's manual.
"""

import re
from collections.abc import Mapping

_HTTP = r"SSL_CERT_(FILE|DIR)|RESTIC_(CACERT|TLS_CLIENT_CERT)|(?i:(https?|no)_proxy)"
_S3 = (
    r"AWS_(ACCESS_KEY(_ID)?|SECRET(_ACCESS)?_KEY|SESSION_TOKEN|(DEFAULT_)?REGION|PROFILE|SHARED_CREDENTIALS_FILE"
    r"|ROLE_(ARN|SESSION_NAME)|WEB_IDENTITY_TOKEN_FILE|CONTAINER_\w+)|RESTIC_AWS_ASSUME_ROLE_\w+"
    r"|MINIO_(ACCESS_KEY|SECRET_KEY|ALIAS|SHARED_CREDENTIALS_FILE)"
)
_AZURE = (
    r"AZURE_(ACCOUNT_(NAME|KEY|SAS)|ENDPOINT_SUFFIX|FORCE_CLI_CREDENTIAL|TENANT_ID|CLIENT_\w+"
    r"|FEDERATED_TOKEN_FILE|AUTHORITY_HOST|CONFIG_DIR)"
)
_SWIFT = (
    r"OS_(AUTH_(URL|TOKEN)|REGION_NAME|USERNAME|USER_\w+|PASSWORD|TENANT_\w+|PROJECT_\w+|TRUST_ID|STORAGE_URL"
    r"|APPLICATION_CREDENTIAL_\w+)|ST_(AUTH|USER|KEY)"
)
#: By the scheme of a location. Directories and SFTP need no variables.
_PATTERNS = {
    "s3": _S3,
    "azure": _AZURE,
    "swift": _SWIFT,
    "b2": r"B2_ACCOUNT_(ID|KEY)",
    "gs": r"GOOGLE_(PROJECT_ID|APPLICATION_CREDENTIALS|ACCESS_TOKEN)",
    "rest": r"RESTIC_REST_(USERNAME|PASSWORD)",
    "rclone": r"RCLONE_\w+",
}
#: What a scheduled backup inherits from its supervisor.
_PROCESS_VARIABLES = ("PATH", "HOME", "USER", "LOGNAME", "LD_LIBRARY_PATH", "PYTHONPATH")


def select(location: str, variables: Mapping[str, str]) -> dict[str, str]:
    """Returns those of `variables` that the backend of `location` reads."""
    scheme, _, remote = location.partition(":")
    if scheme not in _PATTERNS:
        return {}
    pattern = re.compile(f"{_PATTERNS[scheme]}|{_HTTP}")
    selected = {name: value for name, value in variables.items() if pattern.fullmatch(name)}
    return _without_other_remotes(remote, selected) if scheme == "rclone" else selected


def unattended_environment(variables: Mapping[str, str]) -> dict[str, str]:
    """Returns those of a command's `variables` on which a scheduled backup can also rely after a reboot."""
    return {name: variables[name] for name in _PROCESS_VARIABLES if name in variables}


def _without_other_remotes(remote: str, variables: Mapping[str, str]) -> dict[str, str]:
    """Keeps RCLONE_CONFIG_REMOTE_OPTION only for the remote in `remote`, and for those that it wraps."""
    used = {remote.partition(":")[0].upper()}
    defined = {found[1] for name in variables if (found := re.fullmatch(r"RCLONE_CONFIG_(\w+)_TYPE", name))}

    def is_used(name: str) -> bool:
        if not re.fullmatch(r"RCLONE_CONFIG_\w+_\w+", name):
            return True
        # The names of both remotes and options may contain underscores.
        owners = [owner for owner in used | defined if name.startswith(f"RCLONE_CONFIG_{owner}_")]
        return max(owners, key=len, default="") in used

    while True:
        kept = {name: value for name, value in variables.items() if is_used(name)}
        references = " ".join(value for name, value in kept.items() if name.endswith(("_REMOTE", "_UPSTREAMS")))
        wrapped = set(re.findall(r"(\w+):", references.upper()))
        if wrapped <= used:
            return kept
        used |= wrapped
