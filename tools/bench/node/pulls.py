"""Measures a pull through CRI from docker-registry, on a new containerd for each run."""

import asyncio
import gzip
import hashlib
import os
import shutil
import subprocess
import tarfile
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

from component_base.processes import cpu_seconds
from cri_shim.images.image_build import LAYER_TYPE, BuiltImage, encode_json, encode_manifest, sha256_digest
from skiff_pb.cri import runtime_pb2 as cri
from tests.integration.cri_shim.node import Node, new_directory, running
from tests.integration.cri_shim.registry import started_registry
from tests.registries.environment import ARCHITECTURE
from tools.bench.node.table import compare

#: Compressed sizes, 483 MB in all, in the proportions of a language's official image with an application on top.
LAYER_MEGABYTES = (49, 24, 64, 211, 6, 27, 102)
FILE_BYTES = 64 << 10


def build(scale: float) -> BuiltImage:
    """Builds an image whose files are pieces of the containerd binary. Each piece is compressed only once."""
    binary = Path(shutil.which("containerd") or "containerd").read_bytes()
    pieces = [binary[start : start + FILE_BYTES] for start in range(0, len(binary) - FILE_BYTES, 4 * FILE_BYTES)]
    compressed = [gzip.compress(piece, 6, mtime=0) for piece in pieces]
    blobs = {}
    diff_ids = []
    number = 0
    for megabytes in LAYER_MEGABYTES:
        layer = bytearray()
        diff_id = hashlib.sha256()
        while len(layer) < megabytes * scale * 1e6:
            number += 1
            member = tarfile.TarInfo(f"files/{number // 100}/{number}")
            member.size = FILE_BYTES
            diff_id.update(member.tobuf() + pieces[number % len(pieces)])
            layer += gzip.compress(member.tobuf(), mtime=0) + compressed[number % len(pieces)]
        blob = bytes(layer)
        blobs[sha256_digest(blob)] = blob
        diff_ids.append(f"sha256:{diff_id.hexdigest()}")
    rootfs = {"type": "layers", "diff_ids": diff_ids}
    config = encode_json({"architecture": ARCHITECTURE, "os": "linux", "config": {}, "rootfs": rootfs})
    layers = [
        {"mediaType": f"{LAYER_TYPE}+gzip", "digest": digest, "size": len(blob)} for digest, blob in blobs.items()
    ]
    manifest = encode_manifest(config, layers)
    return BuiltImage("app:1", sha256_digest(manifest), manifest, {**blobs, sha256_digest(config): config})


async def _pull(address: str, containerd_cri: bool) -> dict[str, float]:
    node = Node(new_directory(), containerd_cri=containerd_cri, subnet=81)
    (node.registry_hosts / address).mkdir(parents=True)
    (node.registry_hosts / address / "hosts.toml").write_text(f'[host."https://{address}"]\nskip_verify = true')
    async with running(node):
        pids = [process.pid for process in (node.containerd, node.shim) if process is not None]
        os.sync()  # or this run would flush the files of the last one
        cpu_before = sum(map(cpu_seconds, pids))
        start = time.monotonic()
        await node.image("PullImage", cri.PullImageRequest(image=cri.ImageSpec(image=f"{address}/app:1")), 1800)
        return {"wall": time.monotonic() - start, "CPU": sum(map(cpu_seconds, pids)) - cpu_before}


def measure(rates: Sequence[int], scale: float, rounds: int) -> None:
    """`rates` are in Mbit/s, and 0 is unlimited. They are set on loopback, so this needs its own network namespace."""
    with asyncio.Runner() as runner:
        stack = AsyncExitStack()
        registry = runner.run(stack.enter_async_context(started_registry(tls=True)))

        def run(containerd_cri: bool) -> dict[str, float]:
            return runner.run(_pull(registry.address, containerd_cri))

        try:
            runner.run(registry.push(build(scale), "app", "1"))
            for rate in rates:
                qdisc = f"tbf rate {rate}mbit burst 256kb latency 50ms" if rate else "noqueue"
                subprocess.run(f"tc qdisc replace dev lo root {qdisc}".split(), check=True)
                title = f"pull of {sum(LAYER_MEGABYTES) * scale:.0f} MB" + (f" at {rate} Mbit/s" if rate else "")
                compare(title, {"skiff": partial(run, False), "CRI plugin": partial(run, True)}, rounds)
        finally:
            runner.run(stack.aclose())
