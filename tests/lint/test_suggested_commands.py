"""Values get into suggested commands only through `component_base.suggested_commands`, which quotes them."""

import ast
import re
from collections.abc import Iterable, Iterator

import pytest

from diagnostics.why import messages
from tests.lint.test_conventions import ROOT, ast_nodes, sources

#: In a template, these stand for an inserted value, and for the result of `shell_command`.
VALUE, COMMAND = "\0", "\1"
_PROGRAMS = "skiff|skiffctl|kubectl|etcdctl|sudo|systemctl|journalctl|chmod|chown|ufw|firewall-cmd"
#: These also begin ordinary sentences, so they count only after a backtick or "run".
_WORDS = "helm|docker|podman|restic|apt|apt-get|pip|ip|nft|sysctl|modprobe|rm|mv|cp|ls|du|mkdir|mount|umount|kill"
_START = rf"(^\s*|: +|\n\s*|\b(run|with|see|or|try|use|then) )({_PROGRAMS})|\brun:? ({_WORDS})"
_UNQUOTED = re.compile(
    rf"`({_PROGRAMS}|{_WORDS}|{COMMAND}) [^`]*{VALUE}"  # inside backticks
    rf"|({_START}) ((?![,;:.] )[^`\n()])*{VALUE}"  # before the end of the clause
    rf"|{COMMAND}( -\S+)* ?{VALUE}"  # appended to a command
    rf"|{VALUE} --[a-z-]+[= ]{VALUE}"
)
#: By the beginning of the text.
EXCEPTIONS = {
    "skiff cannot ": "a sentence",
    "kubectl works ": "a sentence",
    "kubectl now works ": "a sentence",
    f"skiff {VALUE} failed:": "a sentence",
    "skiffctl certificate ": "the message of a condition",
    "skiff where ": "a datagram",
    "skiff here ": "a datagram",
    "skiff join --server ": "scripts run it as $(skiff token create), which would keep quotes around an IPv6 address",
    "sudo mkdir -p ": "it needs the shell's brace expansion, and has only names from the kernel",
}


def template(node: ast.AST) -> str:
    """Returns the text of an expression that builds a string by an f-string, `+`, `%` or `format`."""
    match node:
        case ast.Constant(str(text)):
            return text
        case ast.JoinedStr(parts):
            return "".join(map(template, parts))
        case ast.FormattedValue(value):
            return template(value)
        case ast.BinOp(left, ast.Add(), right):
            return template(left) + template(right)
        case ast.BinOp(ast.Constant(str(text)), ast.Mod()) | ast.Call(ast.Attribute(ast.Constant(str(text)), "format")):
            return re.sub(r"%[sr]|\{\w*\}", VALUE, text)
        case ast.Call(ast.Name("shell_command")):
            return COMMAND
        case ast.Name(name) | ast.Attribute(attr=name) if name.isupper():
            return "CONSTANT"
    return VALUE


def violations(nodes: Iterable[ast.AST]) -> Iterator[ast.expr]:
    for node in nodes:
        if isinstance(node, ast.JoinedStr | ast.BinOp | ast.Call):
            text = template(node)
            is_version = text == f"skiff {VALUE}"
            if _UNQUOTED.search(text) and not is_version and not text.startswith(tuple(EXCEPTIONS)):
                yield node


@pytest.mark.slow
def test_python_code_uses_the_builder() -> None:
    found = [f"{path.relative_to(ROOT)}:{node.lineno}" for path in sources() for node in violations(ast_nodes(path))]
    assert not found, "pass the values as arguments of shell_command"


@pytest.mark.parametrize(
    "source",
    [
        'f"see: skiffctl logs {name}"',
        'f"run `rm -r {path}` there"',
        'f"{fix} --docker-server={host}"',
        '"kubectl delete pod " + name',
        '"run kubectl delete pod %s" % name',
        '"`skiff logs {}`".format(name)',
        'shell_command("skiffctl logs") + f" -c {name}"',
        'shell_command(f"skiffctl logs {name}")',
    ],
)
def test_other_ways_are_noticed(source: str) -> None:
    assert list(violations(ast.walk(ast.parse(source))))


def test_the_tables_of_why_have_placeholders_only_in_the_commands_that_it_quotes() -> None:
    for entry in (*messages.table("component"), *messages.table("log")):
        text = re.sub(r"\{\w+\}", VALUE, entry.fix.partition("skiffctl ")[0])
        assert not _UNQUOTED.search(text), entry.fix


def test_the_dashboard_uses_its_builder() -> None:
    for path in (ROOT / "apiserver/dashboard/page").glob("*.js"):
        text = path.read_text()
        assert not re.findall(rf"[`>](?:{_PROGRAMS}) [^`<\n]*\$\{{", text), path
        if path.name != "learn.js":  # it shows the lessons' own text
            assert not re.findall(r"<\$\{Command\}[^>]* text=\$\{(?!shellCommand\()", text), path
