"""Plants four mistakes in copies of this project, one at a time, and checks that the tests catch and explain each."""

import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple


class Mistake(NamedTuple):
    template: str
    correct: str
    wrong: str
    #: The only test that must fail, and a text that its report must contain.
    test: str
    explanation: str


RESTART_RULES = """- name: migrate
        restartPolicy: Never
        restartPolicyRules: [{action: Restart, exitCodes: {operator: In, values: [75]}}]
"""
MISTAKES = {
    "a missing RBAC rule": Mistake(
        "rbac.yaml",
        "- {apiGroups: [apps]",
        "# - {apiGroups: [apps]",
        "test_website_gets_a_deployment",
        '{apiGroups: ["apps"], resources: ["deployments"], verbs: ["patch"]}',
    ),
    "a missing Secret": Mistake(
        "operator.yaml",
        "secretName: api-key",
        "secretName: apikey",
        "test_operator_pod_starts",
        'secret "apikey" not found',
    ),
    "a failing migration Job": Mistake(
        "migration.yaml",
        "ON visits (website)",
        "ON visits (site)",
        "test_migration_succeeds",
        "no such column: site",
    ),
    "a field too new for 1.34": Mistake(
        "migration.yaml",
        "- name: migrate\n",
        RESTART_RULES,
        "test_no_field_is_dropped",
        "Kubernetes 1.34 dropped",
    ),
}


def run_tests_with(mistake: Mistake) -> str:
    with tempfile.TemporaryDirectory() as directory:
        project = shutil.copytree(Path(__file__).parent, Path(directory, "project"))
        template = project / "chart" / "templates" / mistake.template
        template.write_text(template.read_text().replace(mistake.correct, mistake.wrong))
        command = [sys.executable, "-m", "pytest", "-q", "--tb=short", "--kubernetes-version=1.34"]
        return subprocess.run(command, cwd=project, stdout=subprocess.PIPE, text=True, check=False).stdout


def main() -> None:
    for name, mistake in MISTAKES.items():
        output = run_tests_with(mistake)
        failed = re.findall(r"^(?:FAILED|ERROR) tests\S+::(\w+)", output, re.MULTILINE)
        explanation = next((line for line in output.splitlines() if mistake.explanation in line), "")
        if failed != [mistake.test] or not explanation:
            sys.exit(f"{output}\n{name}: expected only {mistake.test} to fail, with {mistake.explanation!r}")
        print(f"{name}: caught by {mistake.test}\n    {explanation.strip()[:200]}", flush=True)


if __name__ == "__main__":
    main()
