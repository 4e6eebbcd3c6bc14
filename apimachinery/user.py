"""The identity of an authenticated user, shared by the apiserver and all other components that serve requests."""

from collections.abc import Mapping

from msgspec import Struct

from apimachinery import Obj


class User(Struct, frozen=True):
    name: str
    groups: tuple[str, ...] = ()
    uid: str = ""
    extra: Mapping[str, tuple[str, ...]] = {}

    def to_user_info(self) -> Obj:
        """A `UserInfo` of authentication.k8s.io, without empty fields."""
        extra = {key: list(values) for key, values in self.extra.items()}
        fields = {"username": self.name, "uid": self.uid, "groups": list(self.groups), "extra": extra}
        return {name: value for name, value in fields.items() if value}


ANONYMOUS = User("system:anonymous", ("system:unauthenticated",))
