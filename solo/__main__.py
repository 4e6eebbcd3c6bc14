"""`python -P -S -m solo FD DIR PACKAGES…`: starts a cluster, and forks it for each connection to the socket FD.

`skiff.testing` starts this process with a listening socket, to which it connects later. When its standard input is
closed, the process removes DIR, which has its socket and log, and exits. PACKAGES are directories with installed
packages: with `-S`, Python itself does not look for them, and runs no `.pth` files, which can take longer than its own
start.
"""

import gc
import sys
from types import SimpleNamespace

from solo import quick_imports


def main() -> None:
    sys.path += sys.argv[3:]
    import_cache = speed_up_imports()
    import shutil
    import socket
    import tempfile
    from contextlib import suppress
    from pathlib import Path

    from solo.fork_server import Original, quiet_logs

    listener = socket.socket(fileno=int(sys.argv[1]))
    quiet_logs()
    with suppress(SystemExit), tempfile.TemporaryDirectory(prefix="keys-", dir=sys.argv[2]) as directory:
        template = Original(Path(directory), import_cache.recall())
        template.make()
        import_cache.remember(template.plane.kept)
        import_cache.end()
        template.serve(listener)
    shutil.rmtree(sys.argv[2])


def speed_up_imports() -> quick_imports.Keeper:
    """Installs the import cache and disables garbage collection. Call `uninstall` on the result after the imports."""
    gc.disable()  # Nearly all objects live until the first fork; collections would make the start a tenth longer.
    import_cache = quick_imports.Keeper(quick_imports.place())
    import_cache.begin()
    # Parts of libraries that nobody uses here: uvicorn's command line, and the configuration of its logs.
    unused = {"uvicorn.main": SimpleNamespace(Server=None, main=None, run=None), "logging.config": SimpleNamespace()}
    sys.modules.update(unused)  # type: ignore[arg-type]
    return import_cache


if __name__ == "__main__":
    main()
