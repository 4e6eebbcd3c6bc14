"""Determines a container's user: from the pod or else the image, looked up in the image's passwd and group files."""

from cri_shim.oci.oci_spec import ResolvedUser
from skiff_pb.cri import runtime_pb2 as cri

#: The highest uid and gid, as in other runtimes: where ids have 32 bits, a larger one could become 0.
LAST_ID = 2**31 - 1


def id_of(text: str) -> int | None:
    """Parses a numeric UID or GID; None for other text. A number is never looked up as a name."""
    return int(text) if text.isascii() and text.isdigit() and len(text) <= 20 and int(text) <= LAST_ID else None


def _rows(text: str | None) -> list[tuple[str, int, str]]:
    """Parses passwd or group lines into (name, ID, next field): the user's GID, or the group's members."""
    rows = (line.split(":") for line in (text or "").splitlines())
    return [(row[0], int(row[2]), row[3]) for row in rows if len(row) >= 4 and id_of(row[2]) is not None]


def resolve_user(
    context: cri.LinuxContainerSecurityContext, image_user: str, passwd: str | None, group: str | None
) -> ResolvedUser:
    """Resolves a container's UID, GID and supplemental groups.

    Raises ValueError for a user that the image lacks, and, as CRI requires, for a group without a user.
    """
    if context.HasField("run_as_group") and not (context.HasField("run_as_user") or context.run_as_username):
        raise ValueError("run_as_group is given without run_as_user or run_as_username")
    entries = [(name, uid, gid) for name, uid, text in _rows(passwd) if (gid := id_of(text)) is not None]
    groups = [(name, gid, {*members.split(",")} - {""}) for name, gid, members in _rows(group)]
    image_name, _, image_group = image_user.partition(":")
    if context.HasField("run_as_user"):
        wanted, group_name = str(context.run_as_user.value), ""
    elif context.run_as_username:
        wanted, group_name = context.run_as_username, ""
    else:
        wanted, group_name = image_name or "0", image_group
    number = id_of(wanted)
    entry = next((one for one in entries if (one[1] == number if number is not None else one[0] == wanted)), None)
    if entry is None and number is None:
        raise ValueError(f"user {wanted!r} is not in the image's /etc/passwd, nor a uid up to {LAST_ID}")
    name, uid, gid = entry or ("", number or 0, 0)
    if context.HasField("run_as_group"):
        gid = context.run_as_group.value
    elif group_name:
        found = id_of(group_name)
        if found is None:
            found = next((group_id for other, group_id, _ in groups if other == group_name), None)
        if found is None:
            raise ValueError(f"group {group_name!r} is not in the image's /etc/group, nor a gid up to {LAST_ID}")
        gid = found
    extra: list[int] = [gid]
    if entry is not None and context.supplemental_groups_policy == cri.Merge:
        extra += [group_id for _, group_id, members in groups if name in members]
    extra += context.supplemental_groups
    return ResolvedUser(uid, gid, tuple(dict.fromkeys(extra)))
