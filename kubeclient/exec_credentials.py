"""Runs kubeconfig exec credential plugins, as used by cloud providers and single sign-on (KEP-541)."""

import asyncio
import base64
import json
import math
import os
import subprocess
import sys
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import Any

import msgspec

from apimachinery import Obj, timestamps
from component_base.size_limits import TooLarge
from kubeclient.connection_pool import StreamedResponse
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubeclient.rest import RestClient

GROUP = "client.authentication.k8s.io"
MAX_OUTPUT_BYTES = 1 << 20


class Status(msgspec.Struct, frozen=True):
    token: str = ""
    clientCertificateData: str = ""
    clientKeyData: str = ""
    expirationTimestamp: str | None = None


class ExecCredential(msgspec.Struct, frozen=True):
    apiVersion: str
    status: Status


def run_exec_plugin(plugin: Obj, cluster: Obj) -> Obj:
    """Runs an exec credential plugin and returns the credentials as KubeConfig fields. Raises KubeConfigError."""
    command, version = str(plugin.get("command") or ""), str(plugin.get("apiVersion") or "")
    if version not in (f"{GROUP}/v1", f"{GROUP}/v1beta1"):
        raise KubeConfigError(f"exec plugin {command} has apiVersion {version!r}; use {GROUP}/v1")
    mode, has_terminal = plugin.get("interactiveMode") or "IfAvailable", sys.stdin.isatty()
    if mode == "Always" and not has_terminal:
        raise KubeConfigError(f"exec plugin {command} requires interactive input: run this in a terminal")
    is_interactive = has_terminal and mode != "Never"
    spec: Obj = {"interactive": is_interactive}
    if plugin.get("provideClusterInfo"):
        named = ("server", "tls-server-name", "insecure-skip-tls-verify", "certificate-authority-data", "proxy-url")
        spec["cluster"] = {name: cluster[name] for name in named if cluster.get(name)}
        if cluster.get("certificate-authority"):
            authority = Path(cluster["certificate-authority"]).read_bytes()
            spec["cluster"]["certificate-authority-data"] = base64.b64encode(authority).decode()
        for one in cluster.get("extensions") or ():
            if one.get("name") == f"{GROUP}/exec":
                spec["cluster"]["config"] = one.get("extension")
    request = {"kind": "ExecCredential", "apiVersion": version, "spec": spec}
    environment = {**os.environ, **{one["name"]: str(one["value"]) for one in plugin.get("env") or ()}}
    environment["KUBERNETES_EXEC_INFO"] = json.dumps(request)
    try:
        argv = [command, *map(str, plugin.get("args") or ())]
        stdin = None if is_interactive else subprocess.DEVNULL
        credential = msgspec.json.decode(_output(argv, environment, stdin), type=ExecCredential)
    except TooLarge as error:
        raise KubeConfigError(f"{command} gave no credentials: {error}") from None
    except OSError as error:
        hint = f"\n{plugin['installHint'].strip()}" if plugin.get("installHint") else ""
        raise KubeConfigError(f"cannot run exec credential plugin {command}: {error.strerror}{hint}") from None
    except subprocess.CalledProcessError as error:
        raise KubeConfigError(f"{command} gave no credentials: it exited with code {error.returncode}") from None
    except msgspec.DecodeError:
        raise KubeConfigError(f"{command} gave no credentials: it did not write an ExecCredential") from None
    found = credential.status
    if credential.apiVersion != version or bool(found.clientCertificateData) != bool(found.clientKeyData):
        raise KubeConfigError(f"{command} must return apiVersion {version}, and a key with its certificate")
    if not found.token and not found.clientKeyData:
        raise KubeConfigError(f"{command} returned no credentials")
    return {
        "token": found.token or None,
        "client_certificate": found.clientCertificateData.encode() or None,
        "client_key": found.clientKeyData.encode() or None,
        "expires": timestamps.parse_or(found.expirationTimestamp, math.inf),
    }


class ExecAuthClient(RestClient):
    """A REST client that reruns the exec credential plugin when credentials expire, and once after a 401."""

    shares = False  # a command would need a second handshake for its write
    _asking = cached_property(lambda _: asyncio.Lock())

    async def fresh(self, refused: KubeConfig | None = None) -> KubeConfig:
        """Returns the configuration, first refreshing credentials that expired or were rejected."""
        async with self._asking:  # the plugin may prompt the user
            config = self.config
            if config.login and (config is refused or self._clock.now() > config.expires):
                await self.use(replace(config, **await asyncio.to_thread(config.login)))
            return self.config

    async def _send(self, *request: Any, **more: Any) -> StreamedResponse:
        config = await self.fresh()
        reply = await super()._send(*request, **more)
        if reply.status != 401 or config.login is None:
            return reply
        await reply.close()
        await self.fresh(config)
        return await super()._send(*request, **more)


def _output(argv: list[str], environment: dict[str, str], stdin: int | None) -> bytes:
    """Runs a plugin and returns its standard output. Raises OSError, TooLarge or CalledProcessError."""
    with subprocess.Popen(argv, env=environment, stdin=stdin, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        output = process.stdout.read(MAX_OUTPUT_BYTES + 1)
        if len(output) > MAX_OUTPUT_BYTES:
            process.kill()
            raise TooLarge(MAX_OUTPUT_BYTES, "its output")
    if process.returncode:
        raise subprocess.CalledProcessError(process.returncode, argv)
    return output
