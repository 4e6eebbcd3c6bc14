"""All data about Kubernetes' API that the schemas lack: `make kubernetes VERSION=1.37 SOURCES=DIR [GATES=FILE]`.

SOURCES is a copy of k8s.io/api; data about the types of other modules, such as k8s.io/apimachinery, changes only if
these are next to it, as in a checkout of Kubernetes. GATES is `versioned_feature_list.yaml` of such a checkout, which
lists the features with their defaults. The program writes to `apimachinery/schema/`:

- `field_facts.json`: what a struct's tags tell of a field: its protobuf number, whether its zero value is left out of
  JSON (`z`), and whether it can be absent even as a struct (`p`, as pointers can). A type's line lists them as
  `name:number[z|p]`; an embedded struct, whose fields JSON shows as its parent's, as `@type:number`.
- `enums.json`: the values of fields whose type is marked `+enum`.
- `openapi_defaults.json`: defaults in OpenAPI 3 that `apiserver/openapi/schemas.py` does not derive; null for none.
- `rules.json`: the rules of fields that tags such as `+k8s:required` publish; `kinds/parts/field_rules.py` explains and
  applies them. Tags that are alpha are left out: upstream's older code still validates those.
- `dropped.json`: for each kind the fields that are off, each with its feature; `kinds/write_strategy.py` removes them.
- `features.json`: all features; those that nobody can switch any more with the value that they keep.
- `releases.json` (needs GATES): for each older release that can be emulated, its gates and the stable kinds it lacks.
- `gated_fields.json` (needs GATES): the fields of each gate; `kinds/gated_fields.py` drops them while it is off.

`decisions.json` says what was decided of each feature that a field has, and of fields, kinds and verbs without one:
"on", "off", maybe with a reason, or "undecided", which a test rejects. What is off upstream is off here, unless it is
"on" already; what upstream switches on is undecided until somebody has looked whether it needs code. The program prints
what has changed: as served, dropped or undecided.
"""
