"""Writes the input for `nft -f -` that changes a table; the kernel applies it atomically.

The first transaction replaces everything that an earlier process has left.
"""

from kube_proxy.rules.base import TABLE, NetworkConfig
from kube_proxy.rules.desired_table import TableChange


def update_script(change: TableChange, network: NetworkConfig, name: str = TABLE, is_full: bool = False) -> str:
    """Renders a table change as an nft script, "" if empty. With `is_full`, the script replaces an existing table."""
    table = f"{network.family} {name}"
    recreate = [f"add table {table}", f"delete table {table}", f"add table {table}"] if is_full else []
    return "".join(f"{line}\n" for line in (*recreate, *change_commands(change, table)))


def delete_script(network: NetworkConfig, name: str = TABLE) -> str:
    """Returns the nft script that deletes the table, without an error if it is absent."""
    table = f"{network.family} {name}"
    return f"add table {table}\ndelete table {table}\n"


def change_commands(change: TableChange, table: str) -> list[str]:
    lines = []
    for declaration in change.new_sets.values():
        kind, name, body = declaration.split(" ", 2)
        lines.append(f"add {kind} {table} {name} {body}")
    for name, rules in change.chains.items():
        hook = f" {rules[0]}" if rules and rules[0].startswith("{") else ""
        lines.append(f"add chain {table} {name}{hook}")
    lines += [f"flush chain {table} {name}" for name in change.flushed_chains]
    for name, rules in change.chains.items():
        lines += [f"add rule {table} {name} {rule}" for rule in rules if not rule.startswith("{")]
    for diff in change.elements:
        if diff.removed:
            lines.append(f"delete element {table} {diff.name} {{ {', '.join(diff.removed)} }}")
        if diff.added:
            pairs = (f"{key} : {content}" if content else key for key, content in diff.added.items())
            lines.append(f"add element {table} {diff.name} {{ {', '.join(pairs)} }}")
    lines += [f"flush chain {table} {name}" for name in change.deleted_chains]
    lines += [f"delete chain {table} {name}" for name in change.deleted_chains]
    lines += [f"delete set {table} {name}" for name in change.deleted_sets]
    return lines
