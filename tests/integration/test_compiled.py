"""Services that these tests start run compiled after `make compiled`; the tests themselves do not."""

from __future__ import annotations

import subprocess
import sys

import pytest

import component_base


@pytest.mark.parametrize("module", ["etcd_raft.member.node", "component_base.http2.channel"])
def test_services_take_the_compiled_modules(module: str) -> None:
    reported = subprocess.run(
        [sys.executable, "-c", f"import {module} as m, component_base as c; print(c.COMPILED); print(m.__file__)"],
        capture_output=True,
        text=True,
        check=True,
    ).stdout.splitlines()
    if reported[0].startswith("there are none"):
        pytest.skip(reported[0])
    assert reported[0].endswith("in use"), reported[0]
    assert reported[1].endswith(".so")


def test_tests_import_source_modules() -> None:
    assert component_base.COMPILED == "not used: SKIFF_COMPILED=no"
