"""The kinds of the Gateway API: `python -m tools.api_data.gateway_api DIR`, where DIR is `config/crd/standard` of a
release's sources. Writes `skiff/node/addons/gateway_api.json`.

Types, limits, defaults, patterns and CEL rules stay as they are. Descriptions and messages are left out, and the lines
of a rule are joined, since the API wants a message for rules of several lines.
"""

import json
import re
import sys
from pathlib import Path
from typing import Any

import yaml

TARGET = Path(__file__).resolve().parents[2] / "skiff" / "node" / "addons" / "gateway_api.json"
#: The message of the admission policy that denies CRDs of other releases.
DENIAL_MESSAGE = (
    "older or experimental definitions would replace those of skiff; first run: skiff addons disable gateway"
)


def strip_prose(value: Any) -> Any:
    if isinstance(value, dict):
        prose_key = "message" if value.keys() & {"rule", "expression"} else "description"
        return {
            key: item if key == "default" else strip_prose(item)
            for key, item in value.items()
            if key != prose_key or not isinstance(item, str)
        }
    if isinstance(value, list):
        return [strip_prose(item) for item in value]
    return re.sub(r"\s*\n\s*", " ", value).strip() if isinstance(value, str) else value


def main(directory: str) -> None:
    manifests = [
        manifest
        for path in sorted(Path(directory).glob("*.yaml"))
        for manifest in yaml.safe_load_all(path.read_text())
        if manifest
    ]
    if not any(manifest["kind"] == "CustomResourceDefinition" for manifest in manifests):
        raise SystemExit(f"{directory} has no CustomResourceDefinitions")
    stripped = [strip_prose(manifest) for manifest in manifests]
    for rule in (rule for manifest in stripped for rule in manifest["spec"].get("validations", ())):
        rule["message"] = DENIAL_MESSAGE
    TARGET.write_text("[" + ",\n".join(json.dumps(manifest, separators=(",", ":")) for manifest in stripped) + "]\n")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        raise SystemExit("usage: python -m tools.api_data.gateway_api DIR")
    main(sys.argv[1])
