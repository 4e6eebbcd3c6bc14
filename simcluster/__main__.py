"""`python -P -S -m simcluster FD DIR PACKAGES…`: starts a cluster, and forks it for each connection to the socket FD.

`skiff.testing` starts this process with a listening socket, to which it connects later. When its standard input is
closed, the process removes DIR, which has its socket and log, and exits. PACKAGES are directories with installed
packages: with `-S`, Python itself does not look for them, and runs no `.pth` files, which can take longer than its own
start.
"""

import gc
import sys
from types import SimpleNamespace

from simcluster import bytecode_cache


def main() -> None:
    sys.path += sys.argv[3:]
    import_cache = speed_up_imports()
    import shutil
    import socket
    import tempfile
    from pathlib import Path

    from simcluster.fork_server import TemplateCluster, quiet_logs

    listener = socket.socket(fileno=int(sys.argv[1]))
    quiet_logs()
    try:
        with tempfile.TemporaryDirectory(prefix="keys-", dir=sys.argv[2]) as directory:
            template = TemplateCluster(Path(directory), import_cache.load_value())
            template.start()
            import_cache.store_value(template.plane.cache)
            import_cache.uninstall()
            template.serve(listener)
    except SystemExit as stop:
        if stop.code:
            raise  # an invalid feature gate: the client needs the log
    shutil.rmtree(sys.argv[2])


def speed_up_imports() -> bytecode_cache.ImportCache:
    """Installs the import cache and disables garbage collection. Call `uninstall` on the result after the imports."""
    gc.disable()  # Nearly all objects live until the first fork; collections would make the start a tenth longer.
    import_cache = bytecode_cache.ImportCache(bytecode_cache.cache_path())
    import_cache.install()
    # Parts of libraries that nobody uses here: uvicorn's command line, and the configuration of its logs.
    unused = {"uvicorn.main": SimpleNamespace(Server=None, main=None, run=None), "logging.config": SimpleNamespace()}
    sys.modules.update(unused)  # type: ignore[arg-type]
    return import_cache


if __name__ == "__main__":
    main()
