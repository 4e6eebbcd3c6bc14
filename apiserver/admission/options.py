"""The flags of admission, and the chain of plugins they select, in upstream's order."""

import logging
from collections.abc import Callable, Mapping, Sequence
from functools import partial

from apiserver.admission import certificates, classes, namespaces, on_request, pods_and_nodes, tolerations
from apiserver.admission.chain import Chain, Parts, Plugin
from apiserver.admission.claim_status import ClaimStatusRights
from apiserver.admission.escalation import EscalationCheck
from apiserver.admission.image_policy import ImagePolicyWebhook
from apiserver.admission.limit_ranger import LimitRanger
from apiserver.admission.node_restriction import NodeRestriction
from apiserver.admission.pod_security.plugin import PodSecurity
from apiserver.admission.resource_quota import ResourceQuota
from apiserver.admission.service_account import ServiceAccount
from apiserver.authz.modes import ModeAuthorizer
from apiserver.catalog import Catalog
from apiserver.ports import Objects
from component_base.clock import Clock
from component_base.flags import FlagSet, Values
from component_base.rng import Rng, system_rng

log = logging.getLogger(__name__)

#: Upstream's plugins but EventRateLimit, in its order. Those that call webhooks or evaluate policies are made
#: elsewhere; flags accept the others that are only named, which do nothing.
ORDER: tuple[type[Plugin] | str, ...] = (
    on_request.AlwaysAdmit,
    namespaces.NamespaceAutoProvision,
    namespaces.NamespaceLifecycle,
    namespaces.NamespaceExists,
    pods_and_nodes.LimitPodHardAntiAffinityTopology,
    LimitRanger,
    ServiceAccount,
    NodeRestriction,
    pods_and_nodes.TaintNodesByCondition,
    on_request.AlwaysPullImages,
    ImagePolicyWebhook,
    PodSecurity,
    pods_and_nodes.PodNodeSelector,
    classes.Priority,
    tolerations.DefaultTolerationSeconds,
    tolerations.PodTolerationRestriction,
    tolerations.ExtendedResourceToleration,
    classes.DefaultStorageClass,
    classes.StorageObjectInUseProtection,
    "PodGroupProtection",
    on_request.OwnerReferencesPermissionEnforcement,
    classes.PersistentVolumeClaimResize,
    classes.RuntimeClass,
    certificates.CertificateApproval,
    certificates.CertificateSigning,
    certificates.ClusterTrustBundleAttest,
    certificates.CertificateSubjectRestriction,
    classes.DefaultIngressClass,
    on_request.DenyServiceExternalIPs,
    pods_and_nodes.PodTopologyLabels,
    "PodGroupWorkloadExists",
    pods_and_nodes.NodeDeclaredFeatureValidator,
    "JobValidation",
    pods_and_nodes.PodResizeValidator,
    "MutatingAdmissionPolicy",
    "MutatingAdmissionWebhook",
    "ValidatingAdmissionPolicy",
    "ValidatingAdmissionWebhook",
    ResourceQuota,
    on_request.AlwaysDeny,
)


def declare(flags: FlagSet) -> None:
    flags.strings("enable-admission-plugins", (), "plugins to turn on beside the default ones")
    flags.strings("disable-admission-plugins", (), "plugins to turn off, default ones included")
    flags.string("admission-control-config-file", "", "AdmissionConfiguration: names folders of webhooks and policies")
    flags.integer("default-not-ready-toleration-seconds", 300, "how long pods stay on a node that is not ready")
    flags.integer("default-unreachable-toleration-seconds", 300, "how long pods stay on a node that is unreachable")


def build(
    values: Values,
    objects: Objects,
    authorizer: ModeAuthorizer,
    clock: Clock,
    rng: Rng | None = None,
    webhooks: Mapping[str, Callable[[], Plugin]] | None = None,
    rights: Sequence[Plugin] = (),
    catalog: Catalog | None = None,
) -> Chain:
    """`webhooks` makes the plugins that call webhooks; `rights` are plugins that no flag turns off.

    Raises OSError, or ValueError that names the flag and what is wrong.
    """
    parts = Parts(values, objects, authorizer, clock, rng or system_rng(), catalog or Catalog())
    makers: dict[str, Callable[[], Plugin] | None] = {}
    enabled = set(values["enable-admission-plugins"])
    for one in ORDER:
        if isinstance(one, str):
            makers[one] = (webhooks or {}).get(one)
        else:
            makers[one.name] = partial(one, parts)
        if isinstance(one, str) or one.is_default:
            enabled.add(one if isinstance(one, str) else one.name)
    for flag in ("enable-admission-plugins", "disable-admission-plugins"):
        if unknown := [name for name in values[flag] if name not in makers]:
            raise ValueError(f"--{flag}: there is no plugin {unknown[0]!r}; known are {', '.join(makers)}")
    for name in values["enable-admission-plugins"]:
        if makers[name] is None:
            log.warning("the admission plugin %s is known but not there yet: it does nothing", name)
    enabled -= set(values["disable-admission-plugins"])
    plugins = [make() for name, make in makers.items() if make is not None and name in enabled]
    always: list[Plugin] = [ClaimStatusRights(parts), certificates.PodCertificateSigning(parts), *rights]
    if authorizer.rbac is not None:
        always.append(EscalationCheck(authorizer, authorizer.rbac))
    chain, awake = Chain(plugins, clock, always), set[str]()
    if file := values["admission-control-config-file"]:
        from apiserver.admission import manifests  # few have such files

        folders = manifests.configure(plugins, file, clock)
        chain.background = [manifests.follow(one, folders[one.name], clock) for one in plugins if one.name in folders]
        awake = {*folders, ResourceQuota.name}  # it may refuse what has no quota
    if lacking := [one.name for one in plugins if one.lacks_configuration]:
        raise ValueError(f"--enable-admission-plugins: {lacking[0]} needs a file of --admission-control-config-file")
    chain.follow(objects, awake)
    return chain
