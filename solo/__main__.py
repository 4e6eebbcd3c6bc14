"""`python -P -S -m solo FD FOLDER PACKAGES…`: starts a cluster, and forks it for each connection to the socket FD.

`skiff.testing` starts this process with a listening socket, to which it connects later. When its standard input is
closed, the process removes FOLDER, which has its socket and log, and ends. PACKAGES are folders with installed
packages: with `-S`, Python itself does not look for them, and runs no `.pth` files, which can take longer than its own
start.
"""

import gc
import sys
from types import SimpleNamespace

from solo import quick_imports


def main() -> None:
    sys.path += sys.argv[3:]
    keeper = hurry()
    import shutil
    import socket
    import tempfile
    from contextlib import suppress
    from pathlib import Path

    from solo.forks import Original, quiet_logs

    listener = socket.socket(fileno=int(sys.argv[1]))
    quiet_logs()
    with suppress(SystemExit), tempfile.TemporaryDirectory(prefix="keys-", dir=sys.argv[2]) as folder:
        original = Original(Path(folder), keeper.recall())
        original.make()
        keeper.remember(original.plane.kept)
        keeper.end()
        original.serve(listener)
    shutil.rmtree(sys.argv[2])


def hurry() -> quick_imports.Keeper:
    """Makes the imports that follow quicker. Call `end` of the result after them."""
    gc.disable()  # Nearly all objects live until the first fork; collections would make the start a tenth longer.
    keeper = quick_imports.Keeper(quick_imports.place())
    keeper.begin()
    # Parts of libraries that nobody uses here: uvicorn's command line, and the configuration of its logs.
    unused = {"uvicorn.main": SimpleNamespace(Server=None, main=None, run=None), "logging.config": SimpleNamespace()}
    sys.modules.update(unused)  # type: ignore[arg-type]
    return keeper


if __name__ == "__main__":
    main()
