"""Prints the results of checks, for `skiff doctor` and `skiff join`."""

import textwrap
from collections.abc import Iterable

import click

from skiff.node.host.preflight import Finding

MARKS = {"ok": "ok", "warning": "warn", "problem": "FAIL", "unknown": "?"}


def print_findings(findings: Iterable[Finding]) -> None:
    """Prints one line for each diagnostic check result, marked ok, warn, FAIL or "?".

    Warnings and failures are followed by a suggested fix.
    """
    for finding in findings:
        click.echo(f"{MARKS[finding.status]:4}  {finding.subject}: {finding.detail}")
        if not finding.ok and finding.hint:
            click.echo(textwrap.indent(finding.hint, " " * 6))
