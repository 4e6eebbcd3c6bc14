"""The Cluster service: lists and changes the members."""

from collections.abc import Iterable

from component_base.rpc import CallContext, Code
from etcd_raft.front.server.backend import ServiceBackend, unary
from etcd_raft.interfaces import MEMBER_NOT_FOUND, EtcdError, Member
from etcd_raft.transport.addresses import parse_url
from skiff_pb.etcd import rpc_pb2


class ClusterService:
    """etcd's Cluster gRPC service: lists, adds, updates, promotes and removes members."""

    def __init__(self, backend: ServiceBackend) -> None:
        self.backend = backend

    @unary
    async def member_list(self, request: rpc_pb2.MemberListRequest, context: CallContext) -> rpc_pb2.MembersResponse:
        if request.linearizable:
            await self.backend.node.read_index()
        self.backend.require_user(context)
        return rpc_pb2.MembersResponse(header=self._header(), members=self._members())

    @unary
    async def member_add(self, request: rpc_pb2.MemberAddRequest, context: CallContext) -> rpc_pb2.MemberAddResponse:
        self.backend.check_admin(context)
        added = await self.backend.node.add_member(_validate_peer_urls(request.peerURLs), request.isLearner)
        return rpc_pb2.MemberAddResponse(header=self._header(), member=_to_proto(added), members=self._members())

    @unary
    async def member_remove(self, request: rpc_pb2.MemberId, context: CallContext) -> rpc_pb2.MembersResponse:
        self.backend.check_admin(context)
        await self.backend.node.remove_member(request.ID)
        return rpc_pb2.MembersResponse(header=self._header(), members=self._members())

    @unary
    async def member_update(
        self, request: rpc_pb2.MemberUpdateRequest, context: CallContext
    ) -> rpc_pb2.MembersResponse:
        self.backend.check_admin(context)
        if all(member.id != request.ID for member in self.backend.node.members()):
            raise EtcdError(Code.NOT_FOUND, MEMBER_NOT_FOUND)
        await self.backend.node.update_member(request.ID, _validate_peer_urls(request.peerURLs))
        return rpc_pb2.MembersResponse(header=self._header(), members=self._members())

    @unary
    async def member_promote(self, request: rpc_pb2.MemberId, context: CallContext) -> rpc_pb2.MembersResponse:
        self.backend.check_admin(context)
        await self.backend.node.promote_member(request.ID)
        return rpc_pb2.MembersResponse(header=self._header(), members=self._members())

    def _header(self) -> rpc_pb2.ResponseHeader:
        """Without a revision, as in etcd: members are not keys."""
        node = self.backend.node
        return rpc_pb2.ResponseHeader(cluster_id=node.cluster_id, member_id=node.member_id, raft_term=node.term)

    def _members(self) -> list[rpc_pb2.Member]:
        return [_to_proto(member) for member in self.backend.node.members()]


def _to_proto(member: Member) -> rpc_pb2.Member:
    return rpc_pb2.Member(
        ID=member.id,
        name=member.name,
        peerURLs=member.peer_urls,
        clientURLs=member.client_urls,
        isLearner=member.is_learner,
    )


def _validate_peer_urls(urls: Iterable[str]) -> list[str]:
    sorted_urls = sorted(urls)
    try:
        if not sorted_urls or any(" " in url or str(parse_url(url)) != url.lower() for url in sorted_urls):
            raise ValueError
    except ValueError:
        raise EtcdError(Code.INVALID_ARGUMENT, "etcdserver: given member URLs are invalid") from None
    return sorted_urls
