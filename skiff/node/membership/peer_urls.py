"""Plans the updates that give an etcd member its present peer URL.

etcd rejects a URL that is recorded for another member, and updates one member at a time. So members that have exchanged
addresses need a third URL. The previous holder gets a placeholder, which costs it neither its vote nor its connections:
the transport finds members by ID.
"""

from collections.abc import Sequence
from ipaddress import IPv6Address
from urllib.parse import urlsplit

from component_base.hosts import join_host_port
from kubeclient.etcd3 import Member

#: RFC 6666 reserves this /64 for discarding traffic. It has one address for each member ID.
DISCARD_PREFIX = IPv6Address("100::")


def _on_host(member: Member, host: str) -> str:
    return f"https://{join_host_port(host, urlsplit(member.peer_urls[0]).port or 0)}"


def placeholder(member: Member) -> str:
    """Returns the peer URL that stands for an unknown address."""
    return _on_host(member, str(DISCARD_PREFIX + member.id))


def next_update(members: Sequence[Member], member_id: int, url: str) -> tuple[int, str] | None:
    """Returns the next (member ID, new peer URL) on the way to `member_id` having `url`, or None when done.

    If `member_id` is not a member, the updates only free the URL. Several nodes may follow their plans at once.
    """
    holders = {held: member for member in members for held in member.peer_urls}
    if (holder := holders.get(url)) is not None and holder.id != member_id:
        return holder.id, placeholder(holder)
    if holder is None and any(member.id == member_id for member in members):
        return member_id, url
    # A placeholder may have overwritten a concurrent update. Members publish their client URLs themselves.
    for member in members:
        if member.client_urls and placeholder(member) in member.peer_urls:
            published = _on_host(member, urlsplit(member.client_urls[0]).hostname or "")
            if published != url and published not in holders:
                return member.id, published
    return None
