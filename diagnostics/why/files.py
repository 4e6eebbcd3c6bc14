"""Explains errors about files and executables by a container's command, volumes and security context."""

import posixpath
import re
from collections.abc import Sequence

from diagnostics.why.container import Container, Mount, containers_of
from diagnostics.why.log_errors import quote
from diagnostics.why.model import Finding, likely
from diagnostics.why.objects import field
from diagnostics.why.text import join

_READ_ONLY_TYPES = ("configMap", "secret", "projected", "downwardAPI")
_BIN_DIRECTORIES = ("/bin", "/sbin", "/usr", "/usr/bin", "/usr/sbin", "/usr/local", "/usr/local/bin")
_WORKING_DIRECTORIES = ("/app", "/usr/src/app", "/code", "/src", "/opt/app", "/home/node/app")
_DOCUMENT_ROOTS = ("/usr/share/nginx/html", "/usr/local/apache2/htdocs", "/var/www/html", "/var/www", "/www")
#: Directories of the image, and the errors that a volume on one of them causes.
_SYSTEM_DIRECTORIES = {
    r"/usr|(/usr)?/lib(64|/\w+-linux-gnu)?": r"loading shared librar|\bexec \S+: no such file",
    "/usr/local(/lib)?": "loading shared librar|No module named",
    "/etc": "getpwnam|getgrnam|unknown (user|uid)|unable to find user",
}
_NOT_FOUND = re.compile(
    r"(?i)no such file|ENOENT|not found|nonexistent|not exist|(not|n't) find|access jarfile|FileNotFound|missing"
)


def start_error(container: Container, message: str) -> Finding | None:
    """Explains the runtime's error for a container that it could not start."""
    message = message.replace('\\"', '"')
    root = next((mount for mount in container.mounts if mount.path == "/"), None)
    if root and re.search("rootfs|exec: |mount", message):
        return _system_mount(container, root, "hides the whole image")
    if match := re.search(r'exec: "(.*?)": (.*)', message, re.DOTALL):
        if re.search("permission denied|is a directory", match[2]):
            return _not_executable(container, container.absolute(match[1]))
        return _missing_executable(container, match[1])
    target = re.search(r'to rootfs at "([^"]+)"', message)
    if not target or not (mount := container.mount_of(target[1])):
        return None
    if "not a directory" in message:
        cause = f"{mount} is a directory, and its mountPath {mount.path} is a file in the image"
        if mount.spec.get("subPath"):
            cause = f"the subPath of {mount} and its mountPath {mount.path} are not both files or both directories"
        fix = f"to mount one file, set subPath to its key and mountPath to its full path in {container.owner}"
        return wrong_sub_path(container, mount) or Finding(cause, fix)
    if "read-only" in message:
        if target[1] in ("/etc/hosts", "/etc/hostname", "/etc/resolv.conf") and mount.path == "/etc":
            return _system_mount(container, mount, f"is read-only, so the runtime cannot create {target[1]}")
        directory = posixpath.dirname(mount.path)
        if outer := container.mount_of(directory) or container.mount_of(directory.removeprefix("/var")):
            cause = f"the read-only {outer} is mounted over {outer.path}, so {mount.path} cannot be mounted inside it"
            return Finding(cause, _uncover(container, outer))
    return wrong_sub_path(container, mount)


def _system_mount(container: Container, mount: Mount, effect: str) -> Finding:
    return Finding(f"{mount} is mounted over {mount.path} in {container} and {effect}", _uncover(container, mount))


def _uncover(container: Container, mount: Mount) -> str:
    """Advises on a volume that hides files. At another mountPath, the application's data would no longer be on it."""
    if mount.is_persistent:
        return f"keep the data on the volume: mount each data directory by its subPath instead in {container.owner}"
    return f"choose another mountPath, or mount single files with subPath in {container.owner}"


def _hidden_system_files(container: Container, line: str) -> Finding | None:
    for directory, error in _SYSTEM_DIRECTORIES.items():
        for mount in container.mounts:
            if re.fullmatch(directory, mount.path) and re.search(error, line):
                finding = _system_mount(container, mount, f"hides the image's system files there: {quote(line)}")
                return likely(finding.cause, finding.fix)
    return None


def _missing_executable(container: Container, executable: str) -> Finding:
    owner = container.owner
    if " " in executable.strip():
        cause = f'the command of {container} is one string, so all of "{executable}" is taken as the executable\'s name'
        return Finding(cause, f"make each argument a list item, or use [sh, -c, ...] in {owner}")
    if executable.startswith("-"):
        used = "command replaces the image's ENTRYPOINT" if container.spec.get("command") else "args replace its CMD"
        cause = f"{container} runs the flag {executable} as its executable, because {used}"
        return Finding(cause, f"put the executable in command and the flags in args in {owner}")
    if executable in ("cd", "source", "export", "exec", "for", "while") or re.search(r"[$=]", executable):
        cause = f'the command of {container} begins with the shell syntax "{executable}", but runs without a shell'
        return Finding(cause, f"use [sh, -c, ...] in {owner}")
    if "/" in executable:
        if finding := missing_file(container, container.absolute(executable)):
            return finding
    elif mount := next((mount for mount in container.mounts if mount.path in _BIN_DIRECTORIES), None):
        return _hidden(container, mount, executable)
    elif (search_path := container.environment.get("PATH")) is not None:
        cause = f"{executable} is not in PATH={search_path}, with which env of {container} replaces the image's PATH"
        return likely(cause, f"list all directories, since $PATH is not expanded, or correct the command in {owner}")
    return Finding(f"the image of {container} has no executable {executable}", f"correct the command in {owner}")


def _not_executable(container: Container, path: str) -> Finding:
    mount = container.mount_of(path)
    if mount and mount.type in _READ_ONLY_TYPES:
        if finding := _directory_instead_of_file(container, mount, path):
            return finding
        if (mode := _mode(mount, path)) & 0o005 != 0o005:
            cause = f"{path} is not executable, because the defaultMode of {mount} gives it the mode {mode:04o}"
            return Finding(cause, f"set defaultMode: 0755 (493 in JSON) on that volume in {container.owner}")
    cause = f"the command {path} of {container} is not executable: it lacks the execute permission, or is a directory"
    return Finding(cause, f"run chmod +x on it when you build the image, or correct the command in {container.owner}")


def _mode(mount: Mount, path: str) -> int:
    items = field(mount.volume, f"{mount.type}.items", ())
    modes = [item["mode"] for item in items if item["path"] == mount.relative(path) and "mode" in item]
    return int(modes[0] if modes else field(mount.volume, f"{mount.type}.defaultMode", 0o644))


def _hidden(container: Container, mount: Mount, path: str) -> Finding:
    cause = f"{mount} is mounted over {mount.path} and hides the image's files there, so {path} is missing"
    return likely(cause, _uncover(container, mount))


def wrong_sub_path(container: Container, mount: Mount) -> Finding | None:
    """Reports a subPath that is no key of its ConfigMap or Secret. The kubelet then mounts an empty directory."""
    sub_path = mount.spec.get("subPath")
    files = container.files(mount) if sub_path else None
    if not files or mount.relative(mount.path) == ".":
        return None
    if any(f"{posixpath.normpath(name)}/".startswith(f"{mount.relative(mount.path)}/") for name in files):
        return None
    cause = f"subPath {sub_path} is not a key of {mount}, which has {join(files)}, so {mount.path} becomes a directory"
    return Finding(cause, f"correct subPath in {container.owner}")


def _directory_instead_of_file(container: Container, mount: Mount, path: str) -> Finding | None:
    if path != mount.path or mount.spec.get("subPath"):
        return wrong_sub_path(container, mount)
    cause = f"{path} is a directory and not a file, because {mount} is mounted there without subPath"
    return Finding(cause, f"set subPath to the file's key, or mount the parent directory in {container.owner}")


def missing_file(container: Container, path: str) -> Finding | None:
    """Explains a missing file by the pod's volumes."""
    mount = container.mount_of(path)
    base = posixpath.basename(path)
    if mount and mount.relative(path) in (container.files(mount) or ()):
        return _bad_script(container, path)
    for other in container.mounts:
        if base in (container.files(other) or ()) and other.spec.get("subPath", base) == base:
            actual = other.path if other.spec.get("subPath") else f"{other.path}/{base}"
            cause = f"{container} looks for {path}, but {other} is mounted so that the file is at {actual}"
            return Finding(cause, f"correct the mountPath or the path in {container.owner}")
    if mount:
        return wrong_sub_path(container, mount) or _missing_in_volume(container, mount, path)
    for volume in field(container.pod, "spec.volumes", ()):
        unused = Mount({"name": volume["name"], "mountPath": "/"}, volume)
        if all(other.name != unused.name for other in container.mounts):
            is_shared = any((found := peer.mount_of(path)) and found.name == unused.name for peer in _peers(container))
            if is_shared or base in (container.files(unused) or ()):
                cause = f"{container} needs {path}, but has no volumeMount for {unused}"
                return likely(cause, f"add it to the container's volumeMounts in {container.owner}")
    for other in container.mounts:
        if not path.startswith("/") and other.path in _WORKING_DIRECTORIES:
            return _hidden(container, other, path)
    return _written_elsewhere(container, path)


def awaited_file(container: Container, log: Sequence[str]) -> Finding | None:
    """Explains a shell loop that waits for a file."""
    loop = re.search(r"(?:until|while) (?:! )?(?:\[|test) (?:! )?-[efs] (/[\w./-]+)", " ".join(container.argv))
    if not loop or not (container.is_init or "wait" in "".join(log[-1:]).lower()):
        return None
    for peer in _peers(container) if container.is_init else ():
        if loop[1] in " ".join(peer.argv) and not peer.is_running and not peer.last_exit:
            cause = f"{container} waits for {loop[1]} from {peer}, which starts only after it has finished"
            return likely(cause, f"change the order of the containers in {container.owner}")
    finding = missing_file(container, loop[1])
    return likely(finding.cause, finding.fix) if finding else None


def missing_index(container: Container) -> Finding | None:
    """Explains a web server's 403 or 404 for / by a volume on its document root."""
    for mount in container.mounts:
        if mount.path in _DOCUMENT_ROOTS and not any(
            name.startswith("index.h") for name in container.files(mount) or ()
        ):
            finding = _missing_in_volume(container, mount, f"{mount.path}/index.html")
            return likely(finding.cause, finding.fix)
        if mount.path.endswith("/index.html") and mount.source:
            return _directory_instead_of_file(container, mount, mount.path)
    return None


def _peers(container: Container) -> list[Container]:
    return [peer for peer in containers_of(container.pod, container.evidence) if peer.name != container.name]


def _written_elsewhere(container: Container, path: str) -> Finding | None:
    """Finds another container of the pod whose command names a file of the same name, at a place that is not `path`."""
    for peer in _peers(container):
        for written in _paths(" ".join(peer.argv))[::-1]:
            if posixpath.basename(written) != posixpath.basename(path) or written in peer.argv[:1]:
                continue
            theirs = peer.mount_of(written)
            ours = next((mount for mount in container.mounts if theirs and mount.name == theirs.name), None)
            where = (
                f"{ours.path}/{theirs.relative(written)} here" if ours and theirs else "on no volume that they share"
            )
            if where != f"{path} here":
                cause = f"{container} needs {path}, but {peer} uses {written}, which is {where}"
                return likely(cause, f"mount one volume in both, and make the paths match in {container.owner}")
    return None


def _missing_in_volume(container: Container, mount: Mount, path: str) -> Finding:
    fix = f"correct the name, or mount single files with subPath in {container.owner}"
    if mount.source and container.evidence.is_missing(mount.source[0], container.namespace, mount.source[1]):
        return Finding(f"{path} is missing, because the optional {' '.join(mount.source)} does not exist", "create it")
    if (files := container.files(mount)) is not None:
        cause = f"{path} is missing: {mount} has only {join(files) or 'no keys'}"
        return Finding(f"{cause}, and hides whatever the image has in {mount.path}", fix)
    if finding := _written_elsewhere(container, path):
        return finding
    is_shared = any(other.name == mount.name for peer in _peers(container) for other in peer.mounts)
    if not is_shared and (path in container.argv or mount.path in (*_WORKING_DIRECTORIES, *_BIN_DIRECTORIES)):
        return _hidden(container, mount, path)
    if mount.is_persistent:
        fix = "put the file into the volume, or check what should create it; the mountPath keeps the data on the volume"
        return Finding(f"{path} is not in {mount}", fix)
    cause = f"{path} is not in {mount}" + ("" if is_shared else f", which hides whatever the image has in {mount.path}")
    return Finding(cause, f"put the file into the volume, or choose another mountPath in {container.owner}")


def _script(container: Container, path: str) -> str | None:
    """Returns the text of a file from a ConfigMap volume."""
    mount = container.mount_of(path)
    return (container.files(mount) or {}).get(mount.relative(path)) if mount and mount.type == "configMap" else None


def _bad_script(container: Container, path: str) -> Finding | None:
    """Explains "not found" for a script that exists."""
    script = _script(container, path) or ""
    if "\r\n" in script:
        return Finding(f"the script {path} has Windows (CRLF) line endings", "convert it to LF, as dos2unix does")
    if shebang := re.match(r"#! *(\S+)", script):
        cause = f"the script {path} names the interpreter {shebang[1]}, which the image of {container} does not have"
        return likely(cause, "correct its #! line, or use an image with that interpreter")
    return None


def _exec_error(container: Container, line: str) -> Finding | None:
    """Explains a failed execve(2), which runc or a shell writes to the log."""
    scripts = [container.absolute(word) for word in " ".join(container.argv).split()[:20]]
    if re.search(r"(?i)not found|no such file|syntax|(illegal|invalid) (option|number)", line):
        for path in scripts:
            if "\r\n" in (script := _script(container, path) or "") and (script[:2] == "#!" or path.endswith(".sh")):
                return _bad_script(container, path)
    if re.search(r"(\\r|\^M)'?: (command not|not found|bad interp|No such)", line):
        cause = f"a script of {container} has Windows (CRLF) line endings: {quote(line)}"
        return Finding(cause, "convert it to LF, as dos2unix does")
    match = re.search(r'\bexec (\S+|user process caused):? "?(exec format error|no such file|permission denied)', line)
    if not match:
        return None
    path = "the entrypoint" if " " in match[1] else container.absolute(match[1].rstrip(":"))
    if match[2] == "permission denied":
        return _not_executable(container, path)
    if match[2] == "no such file":
        reason = "it has Windows (CRLF) line endings, or its #! line names a shell that the image lacks"
        if not path.endswith((".sh", ".py")):
            reason = "it is a binary for a C library that the image lacks, or a script with CRLF or a wrong #! line"
        fix = "convert a script to LF and check its first line; link a binary statically"
        return _bad_script(container, path) or likely(f"{path} exists, but its interpreter does not: {reason}", fix)
    if _script(container, path) is not None or path.endswith((".sh", ".py")):
        return likely(
            f"the script {path} does not begin with a #! (shebang) line", "make #!/bin/sh its very first line"
        )
    cause = f"{path} is for a different CPU architecture, or else is damaged or a script without #! (exec format error)"
    return likely(cause, f"use a build of {container.spec.get('image')} for the node, or remove and load it again")


def _paths(line: str) -> list[str]:
    return [path.rstrip(".") for path in re.findall(r"(?<![\w/:.])\.?/[\w.@+-][\w./@+-]*", line)]


def _error_without_path(container: Container, line: str) -> Finding | None:
    if module := re.search(r"""(?:No module named|Cannot find module|not import module) ['"]?([\w.@-]+)""", line):
        for mount in container.mounts:
            is_code = mount.path in (*_WORKING_DIRECTORIES, container.spec.get("workingDir"))
            if is_code and not any(name.endswith((".py", ".js")) for name in container.files(mount) or ()):
                return _hidden(container, mount, f"the module {module[1]}")
    named = _paths(" ".join([*container.argv, *container.environment.values()]))
    for mount in () if _paths(line) else container.mounts:
        finding = None
        if re.search("(?i)is a directory|EISDIR", line) and mount.source:
            is_meant_as_file = mount.path in named or posixpath.basename(mount.path) in (container.files(mount) or ())
            finding = _directory_instead_of_file(container, mount, mount.path if is_meant_as_file else "")
        elif re.search("(?i)no space left|ENOSPC", line) and field(mount.volume, "emptyDir.sizeLimit"):
            finding = _full(container, mount, mount.path)
        if finding:
            return likely(finding.cause, finding.fix)
    if re.search("unable to open database file|readonly database|No usable temporary directory", line):
        data = [mount for mount in container.mounts if mount.type in ("persistentVolumeClaim", "hostPath")]
        volume = data[0] if data and "database" in line else None
        finding = _read_only(container, volume, "its files")
        if not finding and container.security("runAsUser"):
            finding = permission_denied(container, volume, "its files")
        return likely(finding.cause, finding.fix) if finding else None
    return None


def file_error(container: Container, line: str) -> Finding | None:
    """Explains an error line of the log that is about a file."""
    if finding := _hidden_system_files(container, line) or _exec_error(container, line):
        return finding
    if finding := _error_without_path(container, line):
        return finding
    if re.search(r"HTTP|https?://|host not found", line):
        return None
    shell = re.search(r"(?:sh|line \d+|exec|: \d+): ([^\s:]+): (?:command )?(not found|Permission denied)$", line)
    if shell and shell[2] == "not found":
        return _missing_executable(container, shell[1])
    if shell and container.last_exit.get("exitCode") == 126:
        return _not_executable(container, container.absolute(shell[1]))
    # The script that reports the error, or the place in a source file, is not the file that it is about.
    subject = re.sub(r"^\S+sh: |^\S+: (line )?\d+: |\S+:\d+\b", "", line)
    paths = _paths(subject) or re.findall(r"""(?:['"]|open )([\w-][\w/-]*\.[a-z]{2,10})['":]""", subject)
    paths = [container.absolute(path) for path in paths]
    path = next((path for path in paths[::-1] if container.mount_of(path)), paths[-1] if paths else "")
    mount = container.mount_of(path)
    if re.search("(?i)read-only file ?system|EROFS", line):
        return _read_only(container, mount, path or "a file")
    if re.search("(?i)no space left|ENOSPC", line):
        return _full(container, mount, path)
    if path and re.search("(?i)permission denied|EACCES|AccessDenied|not writ[e]?able", line):
        return permission_denied(container, mount, path)
    if mount and re.search("(?i)is a directory|EISDIR", line):
        return _directory_instead_of_file(container, mount, path)
    return missing_file(container, path) if path and _NOT_FOUND.search(line) else None


def _read_only(container: Container, mount: Mount | None, path: str) -> Finding | None:
    prefix = f"{container} cannot write {path}, because"
    if mount and mount.type in _READ_ONLY_TYPES:
        fix = f"write elsewhere, or copy the files to an emptyDir with an init container in {container.owner}"
        return Finding(f"{prefix} {mount} is always read-only", fix)
    if mount and (mount.spec.get("readOnly") or field(mount.volume, f"{mount.type}.readOnly")):
        return Finding(f"{prefix} {mount} is mounted with readOnly: true", f"remove readOnly in {container.owner}")
    if path.startswith(("/proc/sys", "/sys")):
        return Finding(f"{prefix} it is not privileged", f"use securityContext.sysctls in {container.owner}")
    if not mount and container.security("readOnlyRootFilesystem"):
        fix = f"mount an emptyDir on that directory in {container.owner}"
        return Finding(f"{prefix} it has readOnlyRootFilesystem: true", fix)
    return None


def _full(container: Container, mount: Mount | None, path: str) -> Finding | None:
    if mount:
        limit = field(mount.volume, "emptyDir.sizeLimit")
        cause = f"{mount} of {container} is full" + (f": its sizeLimit is {limit}" if limit else "")
        return Finding(cause, "make the volume larger, or delete data")
    if path.startswith(("/dev/shm", "/PostgreSQL.")):
        fix = f"mount an emptyDir with medium: Memory there in {container.owner}"
        return Finding(f"the shared memory /dev/shm of {container}, 64Mi by default, is full", fix)
    return None


def permission_denied(container: Container, mount: Mount | None, path: str) -> Finding:
    uid = container.security("runAsUser")
    user = "the image's user" if uid is None else f"user {uid} (runAsUser)"
    cause = f"{container} runs as {user}, who has no permission for {path}"
    if not uid and "ALL" in (container.security("capabilities.drop") or ()):
        cause += " (with all capabilities dropped, file modes apply to root, too)"
    if not mount:
        return Finding(cause, f"change its owner in the image, or mount an emptyDir there in {container.owner}")
    if mount.type in _READ_ONLY_TYPES:
        fix = f"change defaultMode, or set securityContext.fsGroup in {container.owner}"
        if _mode(mount, path) & 0o004:
            return likely(f"{cause}: {mount} is read-only, with the mode {_mode(mount, path):04o}", fix)
        return Finding(f"{cause}: the defaultMode of {mount} gives it the mode {_mode(mount, path):04o}", fix)
    fix = f"change the directory's owner with an init container in {container.owner}"
    if mount.type != "hostPath" and container.security("fsGroup") is None:
        return Finding(f"{cause} on {mount}, and the pod has no fsGroup", f"set securityContext.fsGroup, or {fix}")
    return Finding(f"{cause} on {mount}", f"{fix}; fsGroup does not apply to hostPath and NFS volumes")
