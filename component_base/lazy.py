"""Imports modules when they are first used, so that services start without waiting for modules they may never need.

if TYPE_CHECKING:
    import httpx
else:
    httpx = lazy_import("httpx")
"""

import importlib.machinery
import importlib.util
import sys
from types import ModuleType


def lazy_import(name: str) -> ModuleType:
    """Imports a module lazily: it runs on first attribute access. Raises ModuleNotFoundError if it does not exist."""
    loaded = sys.modules.get(name)
    if loaded is not None:
        return loaded
    spec = importlib.util.find_spec(name)
    if spec is None or spec.loader is None:
        raise ModuleNotFoundError(f"No module named {name!r}", name=name)
    spec.loader = importlib.util.LazyLoader(spec.loader)
    module = importlib.util.module_from_spec(spec)
    sys.modules[name] = module
    spec.loader.exec_module(module)
    if "." in name:  # as `import` does
        setattr(sys.modules[name.rpartition(".")[0]], name.rpartition(".")[2], module)
    return module


def defer_package_init(package: str) -> None:
    """Lets a package's modules be imported without its `__init__`, which runs when one of its own names is first read.

    For libraries whose `__init__` imports much that we never use. Does nothing if the package is imported already.
    """
    spec = None if package in sys.modules else importlib.util.find_spec(package)
    if spec is None or (loader := spec.loader) is None:
        return
    module = sys.modules[package] = importlib.util.module_from_spec(spec)

    def load_package(name: str) -> object:
        if importlib.machinery.PathFinder.find_spec(f"{package}.{name}", module.__path__) is not None:
            return importlib.import_module(f"{package}.{name}")  # for `from . import sibling`
        del module.__getattr__
        loader.exec_module(module)
        return getattr(module, name)

    vars(module)["__getattr__"] = load_package
