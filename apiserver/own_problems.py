"""Serves `GET /problems`: the entries of the cluster's list whose objects the user may read.

The path needs no permission of its own, since each entry is authorized.
"""

from collections.abc import Callable
from dataclasses import dataclass

import msgspec
from msgspec.structs import replace

from apimachinery import Obj, errors
from apiserver.authz.rbac import MASTERS
from apiserver.interfaces import AccessDecision, AuthorizationAttributes, Authorizer, User, authorize_or_deny
from apiserver.request.exchange import HttpExchange
from contracts import problems
from contracts.problems import Problem, ProblemList
from diagnostics.client import API_VERSIONS, resource_path


@dataclass(eq=False)
class OwnProblems:
    authorizer: Authorizer
    #: Returns a cached object of the core group by resource, namespace and name.
    get: Callable[[str, str, str], Obj | None]

    async def serve(self, exchange: HttpExchange) -> None:
        """Responds with a ProblemList, or with 404 if there is none that tells the namespaces apart."""
        if "system:authenticated" not in exchange.user.groups:
            raise errors.unauthorized()
        if exchange.method != "GET":
            raise errors.method_not_allowed()
        listed = problems.decode(self.get("configmaps", problems.LIST_NAMESPACE, problems.LIST_NAME), ProblemList)
        if listed is None or not listed.perObject:
            raise errors.path_not_found()
        own = [problems.for_tenant(item) for item in listed.problems if await self._may_see(exchange.user, item)]
        ids = {item.id for item in own}
        own = [item if item.causedBy in ids else replace(item, causedBy="") for item in own]
        for item in listed.problems:
            if item.reason == "TooManyProblems":
                own += await self._own_overflow(exchange.user, item)
        own += [
            replace(problems.for_tenant(item), message="the last check did not finish", fix="run `skiffctl why`")
            for item in listed.problems
            if item.reason == "NotChecked" and not item.namespace and not item.node
            if item.check in (problems.WORKLOADS_CHECK, problems.CERTIFICATES_CHECK)
        ]
        await exchange.respond_json(200, msgspec.json.encode({"checkedAt": listed.checkedAt, "problems": own}))

    async def _own_overflow(self, user: User, overflow: Problem) -> list[Problem]:
        """Returns the entry for the problems that did not fit, if the user's own may be among them."""
        if overflow.omittedIn is not None:
            own = [
                namespace
                for namespace in overflow.omittedIn
                if await self._may_read(user, "Pod", namespace) or await self._may_read(user, problems.PVC, namespace)
            ]
            if not own:
                return []
            overflow = replace(overflow, omittedIn=tuple(own))
        message = "the list is full, and may lack yours"
        return [replace(overflow, severity="unknown", message=message, fix="run `skiffctl why`")]

    async def _may_see(self, user: User, problem: Problem) -> bool:
        """A problem of a whole namespace is for those who may list its pods."""
        namespace = self.get("namespaces", "", problem.namespace) if problem.namespace else None
        kind = problem.kind or "Pod"
        if namespace is None or namespace["metadata"]["uid"] != problem.namespaceUID or kind not in API_VERSIONS:
            return False
        return await self._may_read(user, kind, problem.namespace, problem.name)

    async def _may_read(self, user: User, kind: str, namespace: str, name: str = "") -> bool:
        if MASTERS in user.groups:
            return True
        group, _, version = API_VERSIONS[kind].rpartition("/")
        attributes = AuthorizationAttributes(
            user,
            "get" if name else "list",
            group=group,
            version=version,
            resource=resource_path(kind).rpartition("/")[2],
            namespace=namespace,
            name=name,
        )
        decision, _ = await authorize_or_deny(self.authorizer, attributes)
        return decision is AccessDecision.ALLOW
