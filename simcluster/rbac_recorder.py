"""Records which RBAC permissions clients were granted, used and denied. `skiff.testing.rbac` makes the report."""

from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress

from apimachinery.errors import StatusError
from apiserver.authz.modes import UnionAuthorizer
from apiserver.authz.rbac import SubjectBinding
from apiserver.interfaces import AuthorizationAttributes, User
from kinds.rbac.rules import AccessRule
from simcluster.fault_injection import READS, WRITES

#: The fields of `skiff.testing.rbac.Permission`.
Record = tuple[str, str, str, str, str, str, str, str]
#: `skiff dev` may run for days. Later permissions are not recorded.
MAX_RECORDS = 100_000


class RbacRecorder:
    """Observes an authorizer. Members of system:masters bypass authorization, and so are not recorded."""

    def __init__(self, authorizer: UnionAuthorizer, ignored_users: Collection[str]) -> None:
        assert authorizer.rbac is not None
        self._index = authorizer.rbac
        self._ignored_users = {*ignored_users, "system:anonymous"}
        self.records: set[Record] = set()
        #: Called once for each new record.
        self.on_record: Callable[[Record], object] = lambda record: None
        #: By user name: the generation of the RBAC index whose grants are recorded.
        self._generations: dict[str, int] = {}
        authorizer.on_decision = self._on_decision
        self._index.on_escalation_check = self._on_escalation_check

    def _on_decision(self, attributes: AuthorizationAttributes, is_allowed: bool) -> None:
        if attributes.user.name in self._ignored_users:
            return
        # Checks without a path come from admission or access reviews, which also try permissions that are optional.
        is_optional = not is_allowed and (attributes.subresource != "finalizers" or attributes.resource == "*")
        is_review = attributes.version in ("", "*") and attributes.verb in (*READS, *WRITES)
        if not attributes.path and (is_optional or is_review):
            return
        if attributes.is_path:
            atom = AccessRule((attributes.verb,), paths=(attributes.path,))
        else:
            resource = "/".join(filter(None, (attributes.resource, attributes.subresource)))
            names = (attributes.name,) if attributes.name else ()
            atom = AccessRule((attributes.verb,), (attributes.group,), (resource,), names)
        self._record_request(attributes.user, attributes.namespace, atom, is_allowed)

    def _on_escalation_check(self, user: User, namespace: str, rules: Iterable[AccessRule]) -> None:
        """A client that creates or binds a role needs all permissions of that role."""
        if user.name not in self._ignored_users:
            held, _ = self._index.rules_for(user, namespace)
            for atom in (atom for rule in rules for atom in rule.atoms()):
                self._record_request(user, namespace, atom, any(rule.covers(atom) for rule in held))

    def _record_request(self, user: User, namespace: str, request: AccessRule, is_allowed: bool) -> None:
        self._record_grants(user)
        matches = [(grant, rule) for grant, rule in self._rules(user, namespace) if rule.covers(request)]
        for grant, rule in matches:
            for atom in rule.atoms():
                if atom.covers(request) and not _is_default(grant):
                    self._add("used", user, grant.namespace, _role(grant), atom)
        if any(_is_default(grant) for grant, _ in matches) or (is_allowed and not matches):
            return  # it takes no role of the user's own
        if not any(rule.names for _, rule in matches):  # object names in tests are arbitrary
            request = AccessRule(request.verbs, request.groups, request.resources, (), request.paths)
        if request.resources and request.resources[0].partition("/")[0] == "namespaces":
            namespace = ""
        self._add("allowed" if is_allowed else "denied", user, namespace, "", request)

    def _record_grants(self, user: User) -> None:
        if self._generations.get(user.name) == self._index.generation:
            return
        self._generations[user.name] = self._index.generation
        for namespace in self._index.namespaces():
            for grant, rule in self._rules(user, namespace):
                if grant.namespace == namespace and not _is_default(grant):
                    for atom in rule.atoms():
                        self._add("granted", user, namespace, _role(grant), atom)

    def _rules(self, user: User, namespace: str) -> Iterator[tuple[SubjectBinding, AccessRule]]:
        for grant in self._index.grants(user, namespace):
            with suppress(StatusError):  # the binding's role does not exist
                for rule in self._index.rules_of(grant.role_kind, grant.namespace, grant.role_name):
                    yield grant, rule

    def _add(self, status: str, user: User, namespace: str, role: str, atom: AccessRule) -> None:
        if atom.paths:
            group, resource = "", "/" + atom.paths[0].removeprefix("/")
        else:
            group, resource = atom.groups[0], atom.resources[0]
        record = status, user.name, namespace, role, atom.verbs[0], group, resource, "".join(atom.names)
        if record not in self.records and len(self.records) < MAX_RECORDS:
            self.records.add(record)
            self.on_record(record)


def _is_default(grant: SubjectBinding) -> bool:
    """Returns whether every cluster has this binding, such as system:discovery for all authenticated users."""
    return grant.binding.startswith("system:") and grant.subject.startswith('Group "system:')


def _role(grant: SubjectBinding) -> str:
    return f"{grant.role_kind} {grant.role_name}"
