"""`config`: views and modifies kubeconfig files."""

import contextlib
import copy
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click

from skiff.cluster.config import user_kubeconfig
from skiff.ctl.command_line import CommandGroup
from skiff.ctl.failures import CommandError
from skiff.ctl.options import command
from skiff.ctl.printing.columns import show
from skiff.ctl.printing.documents import to_yaml
from skiff.ctl.printing.formats import printer
from skiff.ctl.session import Flags, Session, kubeconfig_paths, merged_document

config_command = CommandGroup("config", help="View and modify kubeconfig files.")
_EMPTY: dict[str, Any] = {"apiVersion": "v1", "kind": "Config", "clusters": [], "contexts": [], "users": []}
_SECRET = {
    "certificate-authority-data": "DATA+OMITTED",
    "client-certificate-data": "DATA+OMITTED",
    "client-key-data": "DATA+OMITTED",
    "token": "REDACTED",
    "password": "REDACTED",
}
#: Mutually exclusive fields. Setting one clears the others, since clients would prefer stale data to a new path.
_ONE_OF = (
    {"certificate-authority", "certificate-authority-data", "insecure-skip-tls-verify"},
    {"client-certificate", "client-certificate-data"},
    {"client-key", "client-key-data"},
)


@contextlib.contextmanager
def edit_kubeconfig(flags: Flags, key: str, name: str = "") -> Iterator[dict[str, Any]]:
    """Yields a kubeconfig for editing and saves it afterwards: the file that has `key` (with an entry `name`), or else
    the first file.
    """
    paths = kubeconfig_paths(flags)
    documents = {path: user_kubeconfig.read(path) or {} for path in paths if path.exists()}

    def holds(document: dict[str, Any]) -> bool:
        value = document.get(key)
        return any(one.get("name") == name for one in value or ()) if name else bool(value)

    path = next((path for path, document in documents.items() if holds(document)), next(iter(documents), paths[0]))
    document = documents.get(path) or copy.deepcopy(_EMPTY)
    yield document
    user_kubeconfig.write(path, document)


@command("view", "output", config_command)
@click.option("--raw", is_flag=True, help="Do not redact keys and tokens.")
@click.option("--minify", is_flag=True, help="Only show the entries that the current context uses.")
@click.option("--flatten", is_flag=True, help="Print a self-contained kubeconfig, with files and credentials inline.")
@click.option("--merge/--no-merge", default=True, hidden=True)
def view(session: Session, raw: bool, minify: bool, flatten: bool, merge: bool, output: str) -> None:
    """Show the merged kubeconfig."""
    document = {**_EMPTY, "current-context": "", **merged_document(session.flags)}
    if session.flags.context:
        document["current-context"] = session.flags.context
    if minify:
        document = _minified(document)
    if flatten:
        for entry in (*document["clusters"], *document["users"]):
            body = entry.get("cluster") or entry.get("user") or {}
            for name in {"certificate-authority", "client-certificate", "client-key"} & body.keys():
                body[f"{name}-data"] = b64encode(Path(body.pop(name)).read_bytes()).decode()
    elif not raw:
        document = _redacted(document)
    click.echo((printer(output) or to_yaml)(document), nl=False)


def _redacted(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _SECRET[key] if key in _SECRET and one else _redacted(one) for key, one in value.items()}
    return [_redacted(one) for one in value] if isinstance(value, list) else value


def _minified(document: dict[str, Any]) -> dict[str, Any]:
    name = document["current-context"]
    context = next((one for one in document["contexts"] if one["name"] == name), None)
    if context is None:
        raise CommandError("current-context must exist in order to minify")
    keep = {"clusters": context["context"].get("cluster"), "users": context["context"].get("user"), "contexts": name}
    return document | {key: [one for one in document[key] if one["name"] == keep[key]] for key in keep}


@command("get-contexts", "no-headers", config_command)
@click.argument("name", default="")
@click.option("-o", "--output", type=click.Choice(["", "name"]), default="", help="Output format.")
def get_contexts(session: Session, name: str, output: str, no_headers: bool) -> None:
    """List the contexts."""
    document = merged_document(session.flags)
    found = {one["name"]: one.get("context") or {} for one in document.get("contexts") or ()}
    if name and name not in found:
        raise CommandError(f"context {name} not found")
    rows = [] if no_headers or output == "name" else [["CURRENT", "NAME", "CLUSTER", "AUTHINFO", "NAMESPACE"]]
    for one in [name] if name else sorted(found):
        mark = "*" if one == document.get("current-context") else ""
        cells = [str(found[one].get(key) or "") for key in ("cluster", "user", "namespace")]
        rows.append([one] if output == "name" else [mark, one, *cells])
    show(rows)


@command("current-context", "", config_command)
def current_context(session: Session) -> None:
    """Print the current context."""
    name = merged_document(session.flags).get("current-context")
    if not name:
        raise CommandError("current-context is not set")
    click.echo(name)


@command("use-context", "", config_command)
@click.argument("name")
def use_context(session: Session, name: str) -> None:
    """Set the current context."""
    if not any(one["name"] == name for one in merged_document(session.flags).get("contexts") or ()):
        raise CommandError(f'no context exists with the name: "{name}"')
    with edit_kubeconfig(session.flags, "current-context") as document:
        document["current-context"] = name
    click.echo(f'Switched to context "{name}".')


def _put(flags: Flags, kind: str, name: str, fields: dict[str, Any]) -> str:
    """Creates or updates a kubeconfig entry; empty and false values remove fields. Returns "created" or "modified"."""
    with edit_kubeconfig(flags, f"{kind}s", name) as document:
        entries = document[f"{kind}s"] = document.get(f"{kind}s") or []  # kubectl writes null for none
        entry = next((one for one in entries if one["name"] == name), None)
        new = {key: value for key, value in fields.items() if value}
        if entry is None:
            entries.append({"name": name, kind: new})
            return "created"
        gone = {key for group in _ONE_OF if group & new.keys() for key in group}
        gone |= {key for key, value in fields.items() if value in ("", False)}
        entry[kind] = {key: value for key, value in (entry.get(kind) or {}).items() if key not in gone} | new
        return "modified"


@command("set-context", "", config_command)
@click.argument("name", default="")
@click.option("--current", is_flag=True, help="Modify the current context.")
def set_context(session: Session, name: str, current: bool) -> None:
    """Create or update a context from --cluster, --user and --namespace."""
    flags = session.flags
    if current:
        name = str(merged_document(flags).get("current-context") or "")
    if not name:
        raise CommandError("you must specify a non-empty context name or --current")
    fields = {"cluster": flags.cluster, "user": flags.user, "namespace": flags.namespace}
    click.echo(f'Context "{name}" {_put(flags, "context", name, fields)}.')


#: The known field names, needed to split property paths because entry names may contain dots.
_FIELDS = {"cluster", "user", "namespace", "server", "tls-server-name", "proxy-url", "tokenFile", "token"}.union(
    *_ONE_OF
)


def _place(path: str) -> tuple[str, str, str]:
    """The list, entry and field of `clusters.my.home.server`; the last two may be empty. Raises CommandError."""
    kind, _, name = path.partition(".")
    rest, _, field = name.rpartition(".")
    if kind not in ("current-context", "clusters", "contexts", "users"):
        raise CommandError(f"unknown property {path}; use a path like contexts.NAME.namespace")
    return (kind, rest, field) if field in _FIELDS else (kind, name, "")


@command("set", "", config_command)
@click.argument("path")
@click.argument("value")
@click.option("--set-raw-bytes", is_flag=True, help="Base64-encode VALUE, for fields like client-key-data.")
def set_property(session: Session, path: str, value: str, set_raw_bytes: bool) -> None:
    """Set a property, such as current-context, contexts.NAME.namespace or users.NAME.token."""
    kind, name, field = _place(path)
    if field:
        text = "".join(value.split()) if field.endswith("-data") else value  # base64 often has line breaks
        new = b64encode(value.encode()).decode() if set_raw_bytes else text
        _put(session.flags, kind[:-1], name, {field: new == "true" if field.startswith("insecure") else new})
    elif path == "current-context":
        with edit_kubeconfig(session.flags, path) as document:
            document[path] = value
    else:
        raise CommandError(f"{path} is not a single field")
    click.echo(f'Property "{path}" set.')


@command("unset", "", config_command)
@click.argument("path")
def unset_property(session: Session, path: str) -> None:
    """Remove a property, an entry such as contexts.NAME, or a whole section."""
    _unset(session.flags, *_place(path))
    click.echo(f'Property "{path}" unset.')


def _unset(flags: Flags, kind: str, name: str, field: str = "") -> None:
    with edit_kubeconfig(flags, kind, name) as document:
        if not name:
            document.pop(kind, None)
        for entry in [one for one in document.get(kind) or () if one["name"] == name]:
            if field:
                entry[kind[:-1]].pop(field, None)
            else:
                document[kind].remove(entry)


@command("rename-context", "", config_command)
@click.argument("old")
@click.argument("new")
def rename_context(session: Session, old: str, new: str) -> None:
    """Rename a context."""
    known = merged_document(session.flags)
    names = [one["name"] for one in known["contexts"]]
    if old not in names or new in names:
        why = f"the context {new!r} already exists" if old in names else "it does not exist"
        raise CommandError(f"cannot rename the context {old!r}: {why}")
    with edit_kubeconfig(session.flags, "contexts", old) as document:
        next(one for one in document["contexts"] if one["name"] == old)["name"] = new
    if known.get("current-context") == old:
        with edit_kubeconfig(session.flags, "current-context") as document:
            document["current-context"] = new
    click.echo(f'Context "{old}" renamed to "{new}".')


def _declare_set(command_name: str, kind: str, files: str, others: str) -> None:
    flags = ", ".join(f"--{one}" for one in f"{others} {files}".split())

    @command(command_name, "", config_command, f"Create or update a {kind} from {flags}.")
    @click.argument("name")
    @click.option("--embed-certs", is_flag=True, help="Embed the certificate and key files in the kubeconfig.")
    def put(session: Session, name: str, embed_certs: bool) -> None:
        fields = {one: getattr(session.flags, one.replace("-", "_")) for one in f"{others} {files}".split()}
        for one in files.split():
            if path := fields.pop(one):
                embedded = {f"{one}-data": b64encode(Path(path).read_bytes()).decode()}
                fields |= embedded if embed_certs else {one: str(Path(path).absolute())}
        _put(session.flags, kind, name, fields)
        click.echo(f'{kind.title()} "{name}" set.')


_declare_set(
    "set-cluster", "cluster", "certificate-authority", "server tls-server-name proxy-url insecure-skip-tls-verify"
)
_declare_set("set-credentials", "user", "client-certificate client-key", "token")


def _declare(kind: str) -> None:
    @command(f"delete-{kind}", "", config_command, f"Delete a {kind} from the kubeconfig.")
    @click.argument("name")
    def delete(session: Session, name: str) -> None:
        if all(one["name"] != name for one in merged_document(session.flags)[f"{kind}s"]):
            raise CommandError(f"cannot delete {kind} {name}, not in {kubeconfig_paths(session.flags)[0]}")
        _unset(session.flags, f"{kind}s", name)
        click.echo(f"deleted {kind} {name} from {kubeconfig_paths(session.flags)[0]}")

    if kind != "context":

        @command(f"get-{kind}s", "", config_command, f"List the {kind}s.")
        def get(session: Session) -> None:
            show([["NAME"], *([one["name"]] for one in merged_document(session.flags).get(f"{kind}s") or ())])


for _kind in ("context", "cluster", "user"):
    _declare(_kind)
