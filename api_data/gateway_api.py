"""The kinds of the Gateway API: `python -m api_data.gateway_api DIR`, where DIR is `config/crd/standard` of a
release's sources. Writes `skiff/cluster/addons/gateway_api.json`.

Types, limits, defaults, patterns and CEL rules stay as they are. Descriptions and messages are left out, and the lines
of a rule are joined, since the API wants a message for rules of several lines.
"""

import json
import re
import sys
from pathlib import Path
from typing import Any

import yaml

TARGET = Path(__file__).resolve().parent.parent / "skiff" / "cluster" / "addons" / "gateway_api.json"
#: The message of the admission policy that denies CRDs of other releases.
REFUSAL = "older or experimental definitions would replace those of skiff; first run: skiff addons disable gateway"


def facts(value: Any) -> Any:
    if isinstance(value, dict):
        word = "message" if value.keys() & {"rule", "expression"} else "description"
        return {
            key: one if key == "default" else facts(one)
            for key, one in value.items()
            if key != word or not isinstance(one, str)
        }
    if isinstance(value, list):
        return [facts(one) for one in value]
    return re.sub(r"\s*\n\s*", " ", value).strip() if isinstance(value, str) else value


def main(folder: str) -> None:
    found = [one for path in sorted(Path(folder).glob("*.yaml")) for one in yaml.safe_load_all(path.read_text()) if one]
    if not any(one["kind"] == "CustomResourceDefinition" for one in found):
        raise SystemExit(f"{folder} has no CustomResourceDefinitions")
    kinds = [facts(one) for one in found]
    for rule in (rule for one in kinds for rule in one["spec"].get("validations", ())):
        rule["message"] = REFUSAL
    TARGET.write_text("[" + ",\n".join(json.dumps(one, separators=(",", ":")) for one in kinds) + "]\n")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        raise SystemExit("usage: python -m api_data.gateway_api DIR")
    main(sys.argv[1])
