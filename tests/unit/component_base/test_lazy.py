"""A module that is imported late is the same module, and its code runs only at the first use."""

from __future__ import annotations

import subprocess
import sys

import pytest

from component_base.lazy import lazy_import

LATE = """
import sys
from component_base.lazy import lazy_import
late = lazy_import("csv")
assert "_csv" not in sys.modules
assert late.QUOTE_ALL == 1
assert "_csv" in sys.modules
import csv
assert csv is late is lazy_import("csv")
"""


def test_lazy_module_loads_on_first_use() -> None:
    subprocess.run([sys.executable, "-c", LATE], check=True)


def test_a_package_that_was_imported_by_parts_is_whole_for_others() -> None:
    """`skiff.testing` lives in its users' programs, which may use the same libraries."""
    program = """
import asyncio, sys, serving.http_server, component_base.jwt
async def serve():
    serving.http_server.HttpServer(print, "", 0).protocol_factory()()
asyncio.run(serve())
assert component_base.jwt.parse("no token") is None
assert not {"uvicorn.main", "jwt.jwks_client"} & set(sys.modules)
import jwt
from uvicorn import run
assert callable(run) and jwt.exceptions.PyJWTError is jwt.PyJWTError and jwt.PyJWKClient and not hasattr(jwt, "none")
"""
    subprocess.run([sys.executable, "-c", program], check=True)


def test_lazy_module_must_exist() -> None:
    with pytest.raises(ModuleNotFoundError):
        lazy_import("no_such_module_anywhere")


@pytest.mark.slow
@pytest.mark.parametrize("service", ["apiserver", "cluster_dns", "controller_manager", "kube_proxy", "kubelet"])
def test_services_do_not_load_the_command_line_of_their_http_client(service: str) -> None:
    program = f"import sys, {service}.__main__, kubeclient.rest; assert not {{'rich', 'pygments'}} & set(sys.modules)"
    subprocess.run([sys.executable, "-c", program], check=True)


@pytest.mark.slow
@pytest.mark.parametrize("service", ["apiserver", "controller_manager", "scheduler", "kubelet", "kube_proxy"])
def test_services_start_without_large_libraries(service: str) -> None:
    """An annotation is enough to load httpx, which takes 3 MB and a tenth of a start."""
    large = {"httpx._client", "grpc", "fastapi", "prometheus_client.exposition"}
    program = f"import sys, {service}.__main__; assert not {large} & set(sys.modules)"
    subprocess.run([sys.executable, "-c", program], check=True)
