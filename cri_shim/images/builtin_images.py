"""The two images that the shim makes itself, so that pods can run without a registry.

pause: a static binary of two hundred bytes. It waits for SIGTERM or SIGINT and exits. It ignores SIGCHLD with
SA_NOCLDWAIT, so that as process 1 of a shared process namespace it leaves no zombies. It is written as machine code, so
nothing must be compiled or downloaded.

`skiff.local/toolbox:latest`: busybox with all its applets, made from the host's static busybox. Shell, wget, nslookup,
ping and `httpd` for tests and examples, on machines that can pull no image. Its default command is `web 8080`: it
serves /www, `GET /cgi-bin/hostname` responds with the pod's name, and it exits on SIGTERM.
"""

import os
import struct
from pathlib import Path

from component_base import subprocesses
from component_base.host_programs import install_hint
from cri_shim.images.image_build import BuiltImage, LayerFileEntry, build_image
from cri_shim.settings import DEFAULT_PAUSE_IMAGE

LOAD_ADDRESS = 0x400000
ELF_HEADERS_SIZE = 64 + 56
ELF_MACHINES = {"x86_64": 62, "aarch64": 183}
GO_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}

#: struct sigaction {SIG_IGN, SA_NOCLDWAIT|SA_NOCLDSTOP, no restorer, empty mask}, then the set {SIGINT, SIGTERM}.
_DATA = struct.pack("<QQQQQ", 1, 3, 0, 0, 1 << 1 | 1 << 14)
#: Machine code, keyed by `uname -m`.
_CODE = {
    "x86_64": (
        "bf11000000 488d3554000000 31d2 41ba08000000"  # SIGCHLD, the action, 0, 8
        "b80d000000 0f05"  # rt_sigaction
        "31ff 488d355c000000 31d2 41ba08000000"  # SIG_BLOCK, the set, 0, 8
        "b80e000000 0f05"  # rt_sigprocmask
        "488d3d46000000 31f6 31d2 41ba08000000"  # the set, 0, 0, 8
        "b880000000 0f05"  # rt_sigtimedwait
        "4885c0 78e3"  # once more, if it was interrupted
        "31ff b8e7000000 0f05"  # exit_group(0)
        "90909090909090"
    ),
    "aarch64": (
        "200280d2 e1020010 020080d2 030180d2"  # the same, with the numbers of calls in x8
        "c81080d2 010000d4"
        "000080d2 21030010 020080d2 030180d2"
        "e81080d2 010000d4"
        "80020010 010080d2 020080d2 030180d2"
        "281180d2 010000d4"
        "40ffffb7"
        "000080d2 030180d2 c80b80d2 010000d4"
        "00000000"
    ),
}


def pause_binary(architecture: str) -> bytes:
    """Returns the pause container's executable as a static ELF file.

    Raises ValueError for an unsupported architecture.
    """
    if architecture not in ELF_MACHINES:
        raise ValueError(f"no pause binary for the architecture {architecture}")
    return static_elf(bytes.fromhex(_CODE[architecture]) + _DATA, architecture)


def static_elf(body: bytes, architecture: str) -> bytes:
    """Returns an ELF file with nothing but `body`: machine code that begins at its first byte, and data."""
    total = ELF_HEADERS_SIZE + len(body)
    ident = b"\x7fELF\x02\x01\x01".ljust(16, b"\0")
    header = struct.pack(
        "<16sHHIQQQIHHHHHH",
        ident,
        2,
        ELF_MACHINES[architecture],
        1,
        LOAD_ADDRESS + ELF_HEADERS_SIZE,
        64,
        0,
        0,
        64,
        56,
        1,
        0,
        0,
        0,
    )
    segment = struct.pack("<IIQQQQQQ", 1, 5, 0, LOAD_ADDRESS, LOAD_ADDRESS, total, total, 0x1000)
    return header + segment + body


def pause_image(architecture: str) -> BuiltImage:
    return build_image(
        DEFAULT_PAUSE_IMAGE,
        [[LayerFileEntry("/pause", pause_binary(architecture), 0o755)]],
        {"Entrypoint": ["/pause"], "User": "65535:65535", "WorkingDir": "/"},
        GO_ARCHITECTURES[architecture],
    )


TOOLBOX_IMAGE = "skiff.local/toolbox:latest"
#: Each node makes its own, so they are neither backed up nor copied from other nodes.
BUILTIN_IMAGES = frozenset({TOOLBOX_IMAGE, DEFAULT_PAUSE_IMAGE})
ELF_MAGIC = b"\x7fELF"
#: Names in /bin that are not symlinks to BusyBox.
REPLACED_APPLETS = ("sh", "ash", "wget")

_PASSWD = "root:x:0:0:root:/root:/bin/sh\nwww:x:82:82:www:/www:/bin/false\nnobody:x:65534:65534:nobody:/:/bin/false\n"
_GROUP = "root:x:0:\nwww:x:82:\nnogroup:x:65534:\n"
_HOSTNAME_CGI = "#!/bin/sh\nprintf 'Content-Type: text/plain\\r\\n\\r\\n'\nhostname\n"
# As process 1, httpd would ignore SIGTERM; the shell that starts it handles the signal.
_WEB = """#!/bin/sh
trap 'exit 0' TERM INT
httpd -f -p "${1:-8080}" -h /www &
wait $!
"""
# Tutorials give wget a time limit, which not every build of BusyBox offers. Here `timeout` sets it.
# The path is absolute because the shell's own copy of BusyBox has no wget, see `toolbox_entries`.
WGET = """#!/bin/sh
seconds= left=$#
while [ "$left" -gt 0 ]; do
  word=$1; shift; left=$((left - 1))
  case $word in
    --timeout=*) seconds=${word#*=} ;;
    -T?*) seconds=${word#-T} ;;
    -T|--timeout) seconds=$1; shift; left=$((left - 1)) ;;
    -[cqS]?*) set -- "-${word#??}" "$@" "${word%"${word#??}"}"; left=$((left + 1)) ;;  # one letter at a time
    *) set -- "$@" "$word" ;;
  esac
done
[ -n "$seconds" ] || exec /bin/busybox wget "$@"
timeout "$seconds" /bin/busybox wget "$@"
code=$?
case $code in 124|143) echo "wget: download timed out" >&2; code=1 ;; esac
exit "$code"
"""


class NoBusyboxError(Exception):
    """The host has no static busybox; the message says how to install one."""


def busybox_defect(content: bytes) -> str:
    """Returns why a BusyBox binary would not work in an image without libraries, or "" if it would."""
    if not content.startswith(ELF_MAGIC) or b"/ld-linux" in content or b"/ld-musl" in content:
        return "it is not statically linked"
    if b"libnss_%s.so.%d.%d" in content:  # as with Debian 11's
        return "it was built with an old glibc, which loads libraries to resolve names"
    return ""


def find_busybox() -> str:
    """Returns the path of the first BusyBox in $PATH that works in an image. Raises NoBusyboxError."""
    for directory in (*os.get_exec_path(), "/usr/sbin", "/sbin", "/usr/bin", "/bin"):
        for name in ("busybox", "busybox.static"):
            path = Path(directory, name)
            if path.is_absolute() and os.access(path, os.R_OK | os.X_OK) and not busybox_defect(path.read_bytes()):
                return str(path)
    raise NoBusyboxError(f"no suitable, statically linked busybox found; {install_hint('busybox')}")


def toolbox_entries() -> list[LayerFileEntry]:
    path = find_busybox()
    binary = Path(path).read_bytes()
    listing = subprocesses.run([path, "--list"], check=True, capture_output=True, text=True)
    applets = sorted(set(listing.stdout.split()) - {"busybox"})
    # The shell is the same program without an applet `wget`, so that it finds /bin/wget. Debian's BusyBox shell prefers
    # its applets to the programs on `PATH`, and no option changes that. The name is replaced by one that nobody types
    # and that keeps the table of names sorted.
    return [
        LayerFileEntry("/bin/busybox", binary, 0o755),
        *(LayerFileEntry(f"/bin/{applet}", link="busybox") for applet in applets if applet not in REPLACED_APPLETS),
        LayerFileEntry("/bin/sh", binary.replace(b"\0wget\0", b"\0wgeT\0"), 0o755),
        LayerFileEntry("/bin/ash", link="sh"),
        LayerFileEntry("/bin/wget", WGET.encode(), 0o755),
        LayerFileEntry("/etc/passwd", _PASSWD.encode()),
        LayerFileEntry("/etc/group", _GROUP.encode()),
        LayerFileEntry("/tmp", mode=0o1777),
        LayerFileEntry("/root", mode=0o700),
        LayerFileEntry("/var", mode=0o755),
        LayerFileEntry("/usr/bin/env", link="/bin/env"),
        LayerFileEntry("/bin/web", _WEB.encode(), 0o755),
        LayerFileEntry("/www/index.html", b"toolbox\n"),
        LayerFileEntry("/www/cgi-bin/hostname", _HOSTNAME_CGI.encode(), 0o755),
    ]


def toolbox_image(architecture: str = "amd64", name: str = TOOLBOX_IMAGE) -> BuiltImage:
    config = {
        "Env": ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"],
        "Cmd": ["web", "8080"],
        "WorkingDir": "/",
        "ExposedPorts": {"8080/tcp": {}},
    }
    return build_image(name, [toolbox_entries()], config, architecture)
