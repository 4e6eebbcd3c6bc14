"""The pytest fixture on real containers, in an ordinary user's project."""

from pathlib import Path

import pytest

from tests.support.hosts.rootless import User


@pytest.mark.timeout(900)
def test_a_users_suite(user: User) -> None:
    user.write("suite/test_cases.py", Path(__file__).with_name("fixture_cases.py").read_text())
    output = user.sh("cd suite; pytest -vv --basetemp=../tmp -p skiff.testing.plugin", fails=True, timeout=800)
    print(output)
    assert "1 failed, 6 passed in" in output
    assert "Log of pod default/p, container main:\n  result 42" in output
    assert "code 3" in output.partition("cluster diagnostics")[2]
    assert user.processes() == []
