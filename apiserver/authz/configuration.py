"""The AuthorizationConfiguration of `--authorization-config`: an ordered list of authorizers.

Each struct validates itself when decoded, so that errors carry its field path.
"""

from pathlib import Path
from typing import Annotated, Literal

from msgspec import Meta

from apimachinery import names
from apiserver.authz.match_conditions import WebhookMatchConditions
from component_base.durations import parse_duration
from serving import config_file
from serving.config_file import StrictConfig

KIND, VERSIONS = "AuthorizationConfiguration", ("v1", "v1beta1", "v1alpha1")


class WebhookConnection(StrictConfig, frozen=True):
    type: Literal["KubeConfigFile", "InClusterConfig"]
    kubeConfigFile: str = ""

    def __post_init__(self) -> None:
        if self.type == "InClusterConfig":
            raise ValueError("InClusterConfig is not supported: use type KubeConfigFile")
        file = Path(self.kubeConfigFile)
        if not file.is_absolute() or not file.is_file():
            raise ValueError("kubeConfigFile must be the absolute path of a file")


class MatchCondition(StrictConfig, frozen=True):
    expression: str

    def __post_init__(self) -> None:
        WebhookMatchConditions([self.expression])


class Webhook(StrictConfig, frozen=True, kw_only=True):
    """The settings of a webhook authorizer. Durations use Go syntax, such as 5m."""

    timeout: str
    authorizedTTL: str = "5m"
    unauthorizedTTL: str = "30s"
    cacheAuthorizedRequests: bool = True
    cacheUnauthorizedRequests: bool = True
    subjectAccessReviewVersion: Literal["v1", "v1beta1"]
    matchConditionSubjectAccessReviewVersion: Literal["", "v1"] = ""
    #: The meaning of an error: with `NoOpinion`, the next authorizer is called; `Deny` rejects the request.
    failurePolicy: Literal["NoOpinion", "Deny"]
    connectionInfo: WebhookConnection
    matchConditions: Annotated[tuple[MatchCondition, ...], Meta(max_length=64)] = ()

    def __post_init__(self) -> None:
        if not 0 < parse_duration(self.timeout) <= 30:
            raise ValueError("timeout must be > 0s and <= 30s")
        if parse_duration(self.authorizedTTL) <= 0 or parse_duration(self.unauthorizedTTL) <= 0:
            raise ValueError("authorizedTTL and unauthorizedTTL must be > 0s")
        if self.matchConditions and not self.matchConditionSubjectAccessReviewVersion:
            raise ValueError("matchConditionSubjectAccessReviewVersion is required if there are match conditions")


class Authorizer(StrictConfig, frozen=True):
    type: Literal["AlwaysAllow", "AlwaysDeny", "Node", "RBAC", "Webhook"]
    name: str
    webhook: Webhook | None = None

    def __post_init__(self) -> None:
        if (self.type == "Webhook") is (self.webhook is None):
            raise ValueError("webhook is required when type=Webhook, and only then allowed")
        if messages := names.dns1123_subdomain(self.name):
            raise ValueError(f"authorizer name is invalid: {', '.join(messages)}")


class AuthorizationConfiguration(StrictConfig, frozen=True):
    apiVersion: str
    kind: str
    authorizers: Annotated[tuple[Authorizer, ...], Meta(min_length=1)]

    def __post_init__(self) -> None:
        types = [authorizer.type for authorizer in self.authorizers if authorizer.type != "Webhook"]
        if len(set(types)) < len(types) or len({authorizer.name for authorizer in self.authorizers}) < len(
            self.authorizers
        ):
            raise ValueError("authorizers: names must be unique, and only the Webhook type may be repeated")


def parse(data: bytes) -> AuthorizationConfiguration:
    """Parses an AuthorizationConfiguration. Raises ValueError for the first error."""
    return config_file.decode(data, KIND, VERSIONS, AuthorizationConfiguration)
