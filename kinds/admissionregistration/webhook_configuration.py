"""ValidatingWebhookConfigurations and MutatingWebhookConfigurations: validation, warnings and table columns."""

from collections.abc import Mapping

from apimachinery import Obj
from apimachinery.fields import Errors, Path, invalid, required
from apimachinery.kind import Kind, Rules
from kinds.authorization.reviews import NAMES
from kinds.parts.formats import Rule
from kinds.parts.table_cells import AGE, NAME
from kinds.parts.webhooks import client, review_versions

#: Names with this suffix are reserved for static manifests, which the apiserver loads at startup.
STATIC_MANIFEST_SUFFIX = ".static.k8s.io"
RESERVED = (
    f'names ending with "{STATIC_MANIFEST_SUFFIX}" are reserved for static manifest-based configurations '
    "and cannot be managed via the API"
)


def validate_unreserved_name(obj: Obj) -> Errors:
    name = (obj.get("metadata") or {}).get("name") or ""
    return [invalid(Path("metadata", "name"), name, RESERVED)] if name.endswith(STATIC_MANIFEST_SUFFIX) else []


def reserved_name_warnings(obj: Obj, old: Obj | None) -> list[str]:
    """Warns about an existing object whose name has since been reserved for static manifests."""
    return [f"metadata.name: {RESERVED}"] if validate_unreserved_name(obj) else []


def _hook(hook: Obj, path: Path) -> Errors:
    return review_versions(hook.get("admissionReviewVersions") or [], path.child("admissionReviewVersions"))


def condition(one: Obj, path: Path, *, params: bool = False) -> Errors:
    """Validates a match condition: its CEL expression must return bool. With `params` it may use the parameters."""
    text, path = (one.get("expression") or "").strip(), path.child("expression")
    if not text:
        return [required(path)]
    # Imported late: few configurations have conditions, and CEL is large.
    from kinds.admissionregistration.expressions.composition import match_condition_error

    wrong = match_condition_error(text, params=params)
    return [invalid(path, text, wrong)] if wrong else []


def _rule(rule: Obj, path: Path) -> Errors:
    versions = rule.get("apiVersions") or ()
    yield from [required(place) for place, version in path.child("apiVersions").items(versions) if not version]
    yield from _resources(rule.get("resources") or [], path.child("resources"))


RULES: Mapping[str, Rule] = {"NamedRuleWithOperations": _rule, "RuleWithOperations": _rule}
PARTS: Mapping[str, Rule] = {
    **RULES,
    "MatchCondition": condition,
    "MutatingWebhook": _hook,
    "ValidatingWebhook": _hook,
    "WebhookClientConfig": client,
}
#: Also used by policies and their bindings, which replace `parts`.
COMMON = Rules(
    parts=PARTS, create=validate_unreserved_name, create_on_update=False, meta_on_update=True, core_finalizers=False
)


def _resources(listed: list[str], path: Path) -> Errors:
    whole: set[str] = set()
    everywhere: set[str] = set()
    plain = False
    for place, one in path.items(listed):
        if not one:
            yield required(place)
            continue
        resource, slash, sub = one.partition("/")
        if not slash:
            plain = one != "*"
            continue
        if resource in whole:
            yield invalid(place, one, f"if '{resource}/*' is present, must not specify {one}")
        if sub in everywhere:
            yield invalid(place, one, f"if '*/{sub}' is present, must not specify {one}")
        if sub == "*":
            whole.add(resource)
        if resource == "*":
            everywhere.add(sub)
    if len(listed) > 1 and "*/*" in listed:
        yield invalid(path, listed, "if '*/*' is present, must not specify other resources")
    if "*" in listed and plain:
        yield invalid(path, listed, "if '*' is present, must not specify other resources without subresources")


def warnings(obj: Obj, old: Obj | None) -> list[str]:
    """Warns about reserved names, and about rules that name review resources, which are excluded from admission."""
    return reserved_name_warnings(obj, old) + [
        f"{Path('webhooks').index(index).child('rules').index(number)}: {one} is excluded from admission webhooks; "
        "this rule will have no effect"
        for index, hook in enumerate(obj.get("webhooks") or ())
        for number, rule in enumerate(hook.get("rules") or ())
        if "*" not in rule["apiGroups"] + rule["resources"]
        for one in dict.fromkeys(f"{plural}.{group}" for group in rule["apiGroups"] for plural in rule["resources"])
        if one in NAMES
    ]


def _kind(name: str) -> Kind:
    return Kind(
        f"admissionregistration.k8s.io/v1 {name.lower()}s {name} c all cat=api-extensions",
        rules=COMMON,
        advice=warnings,
        columns=(NAME, "Webhooks|integer||0|How many webhooks this configuration holds.|#webhooks", AGE),
        generation=("webhooks",),
        needs_version=True,
    )


VALIDATING_WEBHOOK_CONFIGURATION = _kind("ValidatingWebhookConfiguration")
MUTATING_WEBHOOK_CONFIGURATION = _kind("MutatingWebhookConfiguration")
