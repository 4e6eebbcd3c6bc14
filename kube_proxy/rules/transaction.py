"""Writes the input for `nft -f -` that changes a table; the kernel applies it atomically.

The first transaction replaces everything that an earlier process has left.
"""

from kube_proxy.rules.base import TABLE, NetworkConfig
from kube_proxy.rules.desired_table import TableChange


def update(change: TableChange, network: NetworkConfig, name: str = TABLE, is_whole: bool = False) -> str:
    """Renders a table change as an nft script, "" if empty. With `is_full`, the script replaces an existing table."""
    table = f"{network.family} {name}"
    before = [f"add table {table}", f"delete table {table}", f"add table {table}"] if is_whole else []
    return "".join(f"{line}\n" for line in (*before, *steps(change, table)))


def remove(network: NetworkConfig, name: str = TABLE) -> str:
    """Returns the nft script that deletes the table, without an error if it is absent."""
    table = f"{network.family} {name}"
    return f"add table {table}\ndelete table {table}\n"


def steps(change: TableChange, table: str) -> list[str]:
    lines = []
    for declaration in change.new_sets.values():
        kind, name, body = declaration.split(" ", 2)
        lines.append(f"add {kind} {table} {name} {body}")
    for name, rules in change.chains.items():
        hook = f" {rules[0]}" if rules and rules[0].startswith("{") else ""
        lines.append(f"add chain {table} {name}{hook}")
    lines += [f"flush chain {table} {name}" for name in change.refilled]
    for name, rules in change.chains.items():
        lines += [f"add rule {table} {name} {rule}" for rule in rules if not rule.startswith("{")]
    for one in change.elements:
        if one.removed:
            lines.append(f"delete element {table} {one.name} {{ {', '.join(one.removed)} }}")
        if one.added:
            pairs = (f"{key} : {content}" if content else key for key, content in one.added.items())
            lines.append(f"add element {table} {one.name} {{ {', '.join(pairs)} }}")
    lines += [f"flush chain {table} {name}" for name in change.old_chains]
    lines += [f"delete chain {table} {name}" for name in change.old_chains]
    lines += [f"delete set {table} {name}" for name in change.old_sets]
    return lines
