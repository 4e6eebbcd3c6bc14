"""Per-kind API behaviour: defaulting, write strategies, validation, warnings and table columns.

`GROUP/KIND` holds all of it for one kind or a few similar ones, with a `Kind` for each; `apps/deployment.py` is
typical. Declarative rules and defaults are in `parts/field_rules.txt` and `parts/field_defaults.txt`. `catalogue.py`
lists the modules, `resources.py` their resources. `write_strategy.py`, `validation.py` and `table.py` apply to all
kinds. `custom/` builds the `Kind` of a custom resource from its CRD.
"""
