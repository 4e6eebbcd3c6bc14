"""Images that do what critest expects of its own, made of the host's busybox: none is pulled from outside."""

from __future__ import annotations

from dataclasses import replace

from cri_shim.images.builtin_images import pause_binary, static_elf, toolbox_entries
from cri_shim.images.image_build import BuiltImage, LayerFileEntry, build_image

PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
PASSWD = """root:x:0:0::/root:/bin/sh
www-data:x:33:33::/:/bin/sh
default-user:x:1000:1000::/:/bin/sh
nobody:x:65534:65534::/:/bin/sh
"""
GROUP = (
    "root:x:0:\nwww-data:x:33:\ndefault-user:x:1000:\ngroup-defined-in-image:x:50000:default-user\nnogroup:x:65534:\n"
)
#: What busybox of Debian lacks.
TOOLS = {"/bin/pgrep": '#!/bin/sh\npidof "$1"\n', "/bin/ipcs": "#!/bin/sh\ntail -n +2 /proc/sysvipc/shm\n"}
#: Tests find it by its name, its arguments and its file with the process id.
NGINX = """#!/bin/sh
trap 'exit 0' TERM INT QUIT
echo $$ >/var/run/nginx.pid
httpd -f -p "$2" -h /www &
wait $!
"""
HTTPD = "#!/bin/sh\necho 'httpd -D FOREGROUND' >&2\nexec httpd -f -p 80 -h /www\n"
USERS = {
    "user-uid": "1002",
    "user-username": "www-data",
    "user-uid-group": "1003:1004",
    "user-username-group": "www-data:1004",
    "predefined-group": "1000",
}
PLAIN = ("latest:latest", "tag:test", "tag:all", "1:latest", "2:latest", "3:latest")


def privileges() -> bytes:
    """A program that prints `Effective uid: ` with 0, or else 1000. It must be one of its own: busybox gives up the
    permissions of its file's owner.
    """
    texts = b"Effective uid: 0\n", b"Effective uid: 1000\n"
    code = bytes.fromhex(
        "b86b0000000f05"  # geteuid()
        "85c0"
        "488d3528000000ba11000000"  # rsi, rdx = the first text
        "740c"  # if it is 0
        "488d352b000000ba14000000"  # else the second
        "bf01000000b8010000000f05"  # write(1, …)
        "31ffb8e70000000f05"  # exit_group(0)
    )
    return static_elf(code + texts[0] + texts[1], "x86_64")


def images() -> list[BuiltImage]:
    """Named `repository:tag`, without a registry."""
    files = [entry for entry in toolbox_entries() if entry.path not in ("/etc/passwd", "/etc/group")]
    files += [LayerFileEntry("/etc/passwd", PASSWD.encode()), LayerFileEntry("/etc/group", GROUP.encode())]
    files += [LayerFileEntry(path, text.encode(), 0o755) for path, text in TOOLS.items()]
    files += [LayerFileEntry("/var/run", mode=0o755)]

    def made(name: str, *command: str, user: str = "", more: tuple[LayerFileEntry, ...] = ()) -> BuiltImage:
        config = {"Env": [PATH], "User": user, "Cmd": command or ["sh"]}
        return build_image(name, [files, [LayerFileEntry("/made-for", name.encode()), *more]], config, "amd64")

    nginx = LayerFileEntry("/usr/sbin/nginx", NGINX.encode(), 0o755)
    tools, tests = "e2e-test-images", "k8s-staging-cri-tools"
    same = made("tags")
    #: Not the bytes of our own pause image, which has a name of its own.
    pause = LayerFileEntry("/pause", pause_binary("x86_64"), 0o755)
    return [
        made(f"{tools}/busybox:1.29-2"),
        made(f"{tools}/nginx:1.14-2", "/usr/sbin/nginx", "master process", "80", more=(nginx,)),
        made(f"{tests}/hostnet-nginx-amd64:latest", "/usr/sbin/nginx", "master process", "12003", more=(nginx,)),
        made(f"{tools}/httpd:2.4.39-4", "/serve", more=(LayerFileEntry("/serve", HTTPD.encode(), 0o755),)),
        made(f"{tools}/nonewprivs:1.3", "/nnp", more=(LayerFileEntry("/nnp", privileges(), 0o4755),)),
        *(made(f"{tests}/test-image-{name}:latest", user=user) for name, user in USERS.items()),
        *(made(f"{tests}/test-image-{name}") for name in PLAIN),
        *(replace(same, name=f"{tests}/test-image-tags:{tag}") for tag in "123"),
        build_image(
            "pause:3.9", [[pause, LayerFileEntry("/made-for", b"critest")]], {"Entrypoint": ["/pause"]}, "amd64"
        ),
    ]
