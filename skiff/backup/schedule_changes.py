"""Applies a change to a backup schedule, and describes it. What the change omits keeps its value. Pure."""

import re
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from component_base.durations import format_duration
from contracts.storage_operations import DEFAULT_INTERVAL_SECONDS, HostPath, ScheduleSpec
from skiff.backup import host_paths
from skiff.errors import CommandError
from skiff.node.config.backup_schedule import DEFAULT_KEEP, ScheduleChange
from skiff.repository import storage_variables
from skiff.repository.credentials import StoredSchedule
from skiff.repository.restic import RepositoryAccess

#: The values of a new schedule.
DEFAULTS = StoredSchedule(
    RepositoryAccess("", ""), ScheduleSpec(repository="", intervalSeconds=DEFAULT_INTERVAL_SECONDS, keep=DEFAULT_KEEP)
)


def changed_access(
    current: RepositoryAccess, change: ScheduleChange, password: str, variables: Mapping[str, str]
) -> RepositoryAccess:
    """Returns the repository and its credentials after `change`. Raises CommandError.

    `password` and `variables` are those that came with the change. The variables of an environment file replace all
    stored ones. Others replace those of the same name, and an empty one removes it.
    Stored credentials are never used for another repository.
    """
    if not (change.repository or current.location):
        raise CommandError("there is no such schedule yet; pass --repository and --password-file")
    location = current.location
    if change.repository:
        location = RepositoryAccess.of(change.repository, password or current.password, {}).location
    named = RepositoryAccess(location, "")
    stored = current if str(named) == str(current) else named
    if not (password or stored.password):
        raise CommandError(f"this node has no password for {named}; pass --password-file")
    if location == str(named):  # without user and password in the URL
        location = stored.location
    merged = {**({} if change.environment_file else stored.environment), **variables}
    environment = storage_variables.select(location, {name: value for name, value in merged.items() if value})
    return RepositoryAccess(location, password or stored.password, environment)


def changed_host_paths(current: Sequence[HostPath], change: ScheduleChange, node: str) -> tuple[HostPath, ...]:
    """Returns a schedule's directories after `change`, which is made on `node`. Raises CommandError."""
    entries, named = {str(entry): entry for entry in current}, dict[str, bool | None]()
    for paths, exclude in ((change.include_path, False), (change.exclude_path, True), (change.remove_path, None)):
        for location in (host_paths.parse(path, node) for path in paths):
            if named.setdefault(key := str(location), exclude) != exclude:
                raise CommandError(f"{location} can only be either included, excluded or removed")
            if exclude is None:
                entries.pop(key, None)
            elif key not in entries or entries[key].exclude != exclude:
                entries[key] = replace(location, exclude=exclude)
    return tuple(entries[key] for key in sorted(entries))


def describe(spec: ScheduleSpec) -> dict[str, str]:
    """Returns a schedule's settings by their keys in config.yaml."""
    return {
        "repository": spec.repository,
        "every": "none" if spec.cron else format_duration(spec.intervalSeconds or DEFAULT_INTERVAL_SECONDS),
        "cron": spec.cron or "none",
        "time-zone": spec.timeZone or "UTC",
        "keep": str(spec.keep),
        "keep-daily": str(spec.keepDaily),
        "keep-weekly": str(spec.keepWeekly),
        "keep-monthly": str(spec.keepMonthly),
        "expire": str(spec.expire).lower(),
        "verify-every": format_duration(spec.verifyIntervalSeconds) if spec.verifyIntervalSeconds else "never",
        "include-path": ", ".join(str(entry) for entry in spec.hostPaths if not entry.exclude) or "none",
        "exclude-path": ", ".join(str(entry) for entry in spec.hostPaths if entry.exclude) or "none",
    }


def describe_timing(spec: ScheduleSpec) -> str:
    """Returns when backups run, such as "daily at 03:30 (UTC)". The dashboard's backups.js has the same words."""
    values = describe(spec)
    if not spec.cron:
        return f"every {values['every']}"
    if daily := re.fullmatch(r"(\d\d?) (\d\d?) \* \* \*", spec.cron):
        return f"daily at {daily[2]:0>2}:{daily[1]:0>2} ({values['time-zone']})"
    return f'on the cron schedule "{spec.cron}" ({values["time-zone"]})'


def difference(before: StoredSchedule | None, after: StoredSchedule) -> list[str]:
    """Returns one line for each setting and credential that differs, without secrets."""
    lines = describe_difference(describe(before.spec) if before else {}, describe(after.spec))
    old, new = (before or DEFAULTS).access, after.access
    if str(old) == str(new) and old.location != new.location:
        lines.append("credentials in the URL: changed")
    old_secrets, new_secrets = ({"password": access.password, **access.environment} for access in (old, new))
    for name in sorted(old_secrets | new_secrets):
        if not new_secrets.get(name):
            lines.append(f"{name}: removed")
        elif old_secrets.get(name) != new_secrets[name]:
            lines.append(f"{name}: {'changed' if old_secrets.get(name) else 'stored'}")
    return lines


def describe_difference(before: Mapping[str, str], after: Mapping[str, str]) -> list[str]:
    """Returns `KEY: OLD -> NEW` for each value that differs, or `KEY: NEW` if it is new."""
    return [
        f"{key}: {before[key]} -> {value}" if key in before else f"{key}: {value}"
        for key, value in after.items()
        if before.get(key) != value
    ]
