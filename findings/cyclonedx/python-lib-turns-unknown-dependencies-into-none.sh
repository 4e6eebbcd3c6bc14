#!/usr/bin/env bash
# cyclonedx-python-lib 11.14.0 reads "we don't know what this component depends on", and writes "it depends on nothing".
#
# In CycloneDX a component that is missing in `dependencies` has unknown dependencies, and one with an empty entry has none: the
# schema says so. This library writes an empty entry for each component that had no entry. It also drops `compositions`, the
# other place to say that a list is incomplete. Whoever reads a vendor's SBOM with it, adds a licence and writes it again, has
# a complete one, in which nobody looks for what is missing. Change the JSON itself, or take the new entries out.
#
# Seen: both parts of a small SBOM, valid by the schema, before and after.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q cyclonedx-python-lib[json-validation]==11.14.0 2>/dev/null
seen=$(venv/bin/python - <<'PY'
import json

from cyclonedx.model.bom import Bom
from cyclonedx.output import make_outputter
from cyclonedx.schema import OutputFormat, SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator

before = {
    "bomFormat": "CycloneDX",
    "specVersion": "1.6",
    "metadata": {"component": {"type": "application", "name": "shop", "bom-ref": "shop"}},
    "components": [{"type": "library", "name": "driver", "bom-ref": "driver"}],
    "dependencies": [{"ref": "shop", "dependsOn": ["driver"]}],
    "compositions": [{"aggregate": "unknown", "dependencies": ["driver"]}],
}
assert JsonStrictValidator(SchemaVersion.V1_6).validate_str(json.dumps(before)) is None
after = json.loads(make_outputter(Bom.from_json(before), OutputFormat.JSON, SchemaVersion.V1_6).output_as_string())
for bom in (before, after):
    print(sorted(entry["ref"] for entry in bom["dependencies"]), [each["aggregate"] for each in bom.get("compositions", [])])
PY
)
echo "$seen"
[[ $seen == "['shop'] ['unknown']"$'\n'"['driver', 'shop'] []" ]]
