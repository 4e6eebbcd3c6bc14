"""Prints the results of checks, for `skiff doctor` and `skiff join`."""

import textwrap
from collections.abc import Iterable

import click

from skiff.cluster.host.preflight import Finding


def print_findings(findings: Iterable[Finding]) -> None:
    """Prints one line for each diagnostic check result, marked ok, warn or FAIL.

    Warnings and failures are followed by a suggested fix.
    """
    for finding in findings:
        mark = "ok  " if finding.ok else ("FAIL" if finding.fatal else "warn")
        click.echo(f"{mark}  {finding.subject}: {finding.detail}")
        if not finding.ok:
            click.echo(textwrap.indent(finding.hint, " " * 6))
