"""ValidatingWebhookConfigurations and MutatingWebhookConfigurations: validation, warnings and table columns."""

from collections.abc import Mapping

from apimachinery import Obj, features
from apimachinery.fields import Errors, Path, invalid, required
from apimachinery.kind import Kind, ValidationRules
from kinds.authorization.reviews import REVIEW_RESOURCE_NAMES
from kinds.parts.format_validators import Rule
from kinds.parts.table_cells import AGE, NAME
from kinds.parts.webhook_validation import validate_client_config, validate_review_versions

#: Names with this suffix are reserved for static manifests, which the apiserver loads at startup.
STATIC_MANIFEST_SUFFIX = ".static.k8s.io"
RESERVED_NAME_MESSAGE = (
    f'names ending with "{STATIC_MANIFEST_SUFFIX}" are reserved for static manifest-based configurations '
    "and cannot be managed via the API"
)


def validate_unreserved_name(obj: Obj) -> Errors:
    name = (obj.get("metadata") or {}).get("name") or ""
    return (
        [invalid(Path("metadata", "name"), name, RESERVED_NAME_MESSAGE)]
        if name.endswith(STATIC_MANIFEST_SUFFIX) and not features.is_disabled("ManifestBasedAdmissionControlConfig")
        else []
    )


def reserved_name_warnings(obj: Obj, old: Obj | None) -> list[str]:
    """Warns about an existing object whose name has since been reserved for static manifests."""
    return [f"metadata.name: {RESERVED_NAME_MESSAGE}"] if validate_unreserved_name(obj) else []


def _validate_webhook(hook: Obj, path: Path) -> Errors:
    return validate_review_versions(hook.get("admissionReviewVersions") or [], path.child("admissionReviewVersions"))


def validate_match_condition(match_condition: Obj, path: Path, *, params: bool = False) -> Errors:
    """Validates a match condition: its CEL expression must return bool. With `params` it may use the parameters."""
    text = (match_condition.get("expression") or "").strip()
    path = path.child("expression")
    if not text:
        return [required(path)]
    # Imported late: few configurations have conditions, and CEL is large.
    from kinds.admissionregistration.expressions.composition import match_condition_error

    error = match_condition_error(text, params=params)
    return [invalid(path, text, error)] if error else []


def _validate_rule(rule: Obj, path: Path) -> Errors:
    versions = rule.get("apiVersions") or ()
    yield from [required(item_path) for item_path, version in path.child("apiVersions").items(versions) if not version]
    yield from _validate_resources(rule.get("resources") or [], path.child("resources"))


RULES: Mapping[str, Rule] = {"NamedRuleWithOperations": _validate_rule, "RuleWithOperations": _validate_rule}
PARTS: Mapping[str, Rule] = {
    **RULES,
    "MatchCondition": validate_match_condition,
    "MutatingWebhook": _validate_webhook,
    "ValidatingWebhook": _validate_webhook,
    "WebhookClientConfig": validate_client_config,
}
#: Also used by policies and their bindings, which replace `parts`.
COMMON_RULES = ValidationRules(
    parts=PARTS, create=validate_unreserved_name, create_on_update=False, meta_on_update=True, core_finalizers=False
)


def _validate_resources(resources: list[str], path: Path) -> Errors:
    with_any_subresource: set[str] = set()
    of_any_resource: set[str] = set()
    has_plain_resource = False
    for item_path, entry in path.items(resources):
        if not entry:
            yield required(item_path)
            continue
        resource, slash, subresource = entry.partition("/")
        if not slash:
            has_plain_resource = entry != "*"
            continue
        if resource in with_any_subresource:
            yield invalid(item_path, entry, f"if '{resource}/*' is present, must not specify {entry}")
        if subresource in of_any_resource:
            yield invalid(item_path, entry, f"if '*/{subresource}' is present, must not specify {entry}")
        if subresource == "*":
            with_any_subresource.add(resource)
        if resource == "*":
            of_any_resource.add(subresource)
    if len(resources) > 1 and "*/*" in resources:
        yield invalid(path, resources, "if '*/*' is present, must not specify other resources")
    if "*" in resources and has_plain_resource:
        yield invalid(path, resources, "if '*' is present, must not specify other resources without subresources")


def warnings(obj: Obj, old: Obj | None) -> list[str]:
    """Warns about reserved names, and about rules that name review resources, which are excluded from admission."""
    if features.is_before("1.37"):
        return reserved_name_warnings(obj, old)
    return reserved_name_warnings(obj, old) + [
        f"{Path('webhooks').index(index).child('rules').index(rule_index)}: "
        f"{resource} is excluded from admission webhooks; "
        "this rule will have no effect"
        for index, hook in enumerate(obj.get("webhooks") or ())
        for rule_index, rule in enumerate(hook.get("rules") or ())
        if "*" not in rule["apiGroups"] + rule["resources"]
        for resource in dict.fromkeys(
            f"{plural}.{group}" for group in rule["apiGroups"] for plural in rule["resources"]
        )
        if resource in REVIEW_RESOURCE_NAMES
    ]


def _configuration_kind(name: str) -> Kind:
    return Kind(
        f"admissionregistration.k8s.io/v1 {name.lower()}s {name} c all cat=api-extensions",
        rules=COMMON_RULES,
        warnings=warnings,
        columns=(NAME, "Webhooks|integer||0|How many webhooks this configuration holds.|#webhooks", AGE),
        generation_fields=("webhooks",),
        requires_resource_version=True,
    )


VALIDATING_WEBHOOK_CONFIGURATION = _configuration_kind("ValidatingWebhookConfiguration")
MUTATING_WEBHOOK_CONFIGURATION = _configuration_kind("MutatingWebhookConfiguration")
