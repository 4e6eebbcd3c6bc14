"""Regenerate `skiff_pb` from the contracts in this directory: `make proto`; `--check` says whether they agree.

`skiff_pb` makes the messages' classes itself from what protoc writes here, and `component_base.rpc` hosts and calls any
service from its descriptor. So there is no generated Python.
"""

import filecmp
import sys
import tempfile
from pathlib import Path

import grpc_tools
from grpc_tools import protoc

ROOT = Path(__file__).resolve().parent.parent
CONTRACTS = ROOT / "proto"
PACKAGE = "skiff_pb"
WELL_KNOWN = Path(grpc_tools.__file__).parent / "_proto"
MODULE = '''\
"""The messages of proto/{contract}. Written by `make proto`."""
from skiff_pb import publish

publish(__name__)
'''


def generate(target: Path) -> list[Path]:
    """Write the files below `target`/skiff_pb and return their paths relative to `target`."""
    contracts = sorted(str(path.relative_to(CONTRACTS)) for path in CONTRACTS.glob("*/*.proto"))
    (target / PACKAGE).mkdir(exist_ok=True)
    arguments = [
        "protoc",
        f"-I{PACKAGE}={CONTRACTS}",
        f"-I{WELL_KNOWN}",
        f"--descriptor_set_out={target / PACKAGE / 'contracts.bin'}",
        f"--pyi_out={target}",
    ]
    if protoc.main([*arguments, *(f"{PACKAGE}/{contract}" for contract in contracts)]) != 0:
        raise SystemExit("protoc refused the contracts; its message is above")
    for contract in contracts:
        (target / PACKAGE / contract.replace(".proto", "_pb2.py")).write_text(MODULE.format(contract=contract))
    made = [target / PACKAGE / "contracts.bin", *target.glob(f"{PACKAGE}/*/*_pb2.py*")]
    return sorted(path.relative_to(target) for path in made if path.suffix in (".bin", ".py", ".pyi"))


def stale() -> list[str]:
    """Names of generated files that differ from what the contracts give now."""
    with tempfile.TemporaryDirectory() as fresh:
        made = generate(Path(fresh))
        return [
            str(p) for p in made if not (ROOT / p).exists() or not filecmp.cmp(Path(fresh) / p, ROOT / p, shallow=False)
        ]


def main() -> None:
    if "--check" in sys.argv[1:]:
        if old := stale():
            raise SystemExit("run `make proto`; stale: " + ", ".join(old))
        return
    for path in generate(ROOT):
        print(path)


if __name__ == "__main__":
    main()
