"""Determines a container's user: from the pod or else the image, looked up in the image's passwd and group files."""

from cri_shim.oci.oci_spec import ResolvedUser
from skiff_pb.cri import runtime_pb2 as cri

#: The highest uid and gid, as in other runtimes: where ids have 32 bits, a larger one could become 0.
MAX_ID = 2**31 - 1


def parse_id(text: str) -> int | None:
    """Parses a numeric UID or GID; None for other text. A number is never looked up as a name."""
    return int(text) if text.isascii() and text.isdigit() and len(text) <= 20 and int(text) <= MAX_ID else None


def _parse_account_file(text: str | None) -> list[tuple[str, int, str]]:
    """Parses passwd or group lines into (name, ID, next field): the user's GID, or the group's members."""
    rows = (line.split(":") for line in (text or "").splitlines())
    return [(row[0], int(row[2]), row[3]) for row in rows if len(row) >= 4 and parse_id(row[2]) is not None]


def resolve_user(
    context: cri.LinuxContainerSecurityContext, image_user: str, passwd: str | None, group: str | None
) -> ResolvedUser:
    """Resolves a container's UID, GID and supplemental groups.

    Raises ValueError for a user that the image lacks, and, as CRI requires, for a group without a user.
    """
    if context.HasField("run_as_group") and not (context.HasField("run_as_user") or context.run_as_username):
        raise ValueError("run_as_group is given without run_as_user or run_as_username")
    entries = [
        (name, uid, gid) for name, uid, text in _parse_account_file(passwd) if (gid := parse_id(text)) is not None
    ]
    groups = [(name, gid, {*members.split(",")} - {""}) for name, gid, members in _parse_account_file(group)]
    image_name, _, image_group = image_user.partition(":")
    if context.HasField("run_as_user"):
        user_spec = str(context.run_as_user.value)
        group_name = ""
    elif context.run_as_username:
        user_spec = context.run_as_username
        group_name = ""
    else:
        user_spec = image_name or "0"
        group_name = image_group
    numeric_uid = parse_id(user_spec)
    entry = next(
        (row for row in entries if (row[1] == numeric_uid if numeric_uid is not None else row[0] == user_spec)), None
    )
    if entry is None and numeric_uid is None:
        raise ValueError(f"user {user_spec!r} is not in the image's /etc/passwd, nor a uid up to {MAX_ID}")
    name, uid, gid = entry or ("", numeric_uid or 0, 0)
    if context.HasField("run_as_group"):
        gid = context.run_as_group.value
    elif group_name:
        resolved_gid = parse_id(group_name)
        if resolved_gid is None:
            resolved_gid = next((group_id for other, group_id, _ in groups if other == group_name), None)
        if resolved_gid is None:
            raise ValueError(f"group {group_name!r} is not in the image's /etc/group, nor a gid up to {MAX_ID}")
        gid = resolved_gid
    supplemental: list[int] = [gid]
    if entry is not None and context.supplemental_groups_policy == cri.Merge:
        supplemental += [group_id for _, group_id, members in groups if name in members]
    supplemental += context.supplemental_groups
    return ResolvedUser(uid, gid, tuple(dict.fromkeys(supplemental)))
