"""Reads the log of a completed Job, since a script's exit code is only that of its last command."""

import re

from apimachinery import Obj
from diagnostics.why import connections, crashes, log_errors
from diagnostics.why.container import Container
from diagnostics.why.model import Finding, likely
from diagnostics.why.objects import reference

#: An earlier error was probably overcome.
_LAST_MESSAGES = 8
#: Scripts run these without caring whether they succeed.
_INCIDENTAL = ("rm", "rmdir", "mkdir", "ls", "chown", "chmod", "find", "du", "grep", "kill")


def check_container(job: Obj, container: Container) -> Finding | None:
    """Returns a finding if a command whose exit code the script discards has logged an error."""
    log = container.log()
    script = _script(container)
    for line in log_errors.messages(log)[-_LAST_MESSAGES:]:
        program = re.match(r"(?:\S*sh: (?:line )?(?:\d+: )?)?([\w.-]+): ", line)
        if program and log_errors.weight(line) > 2 and (reason := _why_ignored(script, program[1])):
            cause = f"{reference(job)} completed although {program[1]} failed, {reason}: {log_errors.quote(line)}"
            fix = "do not rely on its results; fix that error, and begin the script with set -e -o pipefail"
            finding = likely(cause, fix).observing(f"{reference(container.pod)}: {container} exited with code 0")
            return finding.with_log(log_errors.excerpt(log))
    for line in crashes.current_errors(log)[:1]:
        if log_errors.weight(line) > 2:
            text = f"{container} of {reference(job)} exited with code 0, but logged {log_errors.quote(line)}"
            container.evidence.anomaly(text)
    return None


def _script(container: Container) -> str:
    """Returns the inline script and those from ConfigMaps."""
    parts = container.argv[2:] if re.fullmatch(r"\S*sh -\w*c", " ".join(container.argv[:2])) else []
    for path in " ".join(container.argv).split()[:20]:
        if (mount := container.mount_of(path)) and mount.type == "configMap":
            parts.append((container.files(mount) or {}).get(mount.relative(path), ""))
    return "\n".join(parts).replace("\\\n", " ")[: connections.MAX_SCRIPT_LENGTH].strip()


def _why_ignored(script: str, program: str) -> str:
    """Returns "" if the script handles the program's failure, or would have ended with it."""
    commands = re.split(r"[;\n]", script)
    calls = [command for command in commands if re.search(rf"(?<![\w.-]){re.escape(program)}(\s|$)", command)]
    is_handled = any(re.search(r"\|\||\b(if|elif|while|until|break|retry)\b", call) for call in calls)
    if not calls or is_handled or program in _INCIDENTAL or "$?" in script:
        return ""
    if "pipefail" not in script and any("|" in call.partition(program)[2] for call in calls):
        return "since a pipeline has the exit code of its last command"
    has_errexit = re.search(r"set -\w*e|errexit", script)
    return "" if has_errexit or commands[-1] in calls else "since the script continues after errors"
