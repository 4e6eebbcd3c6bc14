"""The REST client of skiffctl: supports impersonation, prints warnings and, from -v=6 on, requests."""

import re
import ssl
from base64 import b64encode
from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

import click

from apimachinery.errors import StatusError
from component_base.clock import Clock
from component_base.lazy_httpx import httpx
from kubeclient.connection_pool import RoundTripper, StreamedResponse
from kubeclient.exec_credentials import ExecAuthClient
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestResponse
from skiff.ctl.session import GlobalFlags, parse_seconds

if TYPE_CHECKING:
    from skiff.ctl.request_log import RequestLog

_WARNING = re.compile(r'299 \S+ "((?:[^"\\]|\\.)*)"')
LOG_REQUESTS_VERBOSITY = 6


class CliRestClient(ExecAuthClient):
    def __init__(self, config: KubeConfig, flags: GlobalFlags, clock: Clock) -> None:
        #: The connections that OpenSSL verified, once the client has switched to Go's rules.
        self._retired: RoundTripper | None = None
        super().__init__(config, user_agent="skiffctl/0.1", clock=clock)
        self._flags = flags
        #: The warnings that the server has sent.
        self.warnings: set[str] = set()
        seconds = parse_seconds(flags.request_timeout or "0")
        #: The seconds of --request-timeout, or None without that flag. Zero or less is like no flag, as in kubectl.
        self.requested_timeout = seconds if seconds > 0 else None
        self.read_timeout = self.requested_timeout or self.read_timeout

    def _new_round_tripper(self, config: KubeConfig) -> RoundTripper:
        return super()._new_round_tripper(replace(config, verify_with_openssl=self._retired is None))

    def ssl_context(self) -> ssl.SSLContext:
        is_verified_by_openssl = self._retired is None and self.reachable.is_set()
        return replace(self.config, verify_with_openssl=is_verified_by_openssl).shared_ssl_context()

    def request_log(self, method: str, url_path: str) -> "RequestLog | None":
        """Returns the log for a request, or None if -v is too low for one."""
        if (verbosity := self._flags.verbosity or 0) < LOG_REQUESTS_VERBOSITY:
            return None
        from skiff.ctl.request_log import RequestLog

        return RequestLog(verbosity, method, self.config.server + url_path)

    async def _round_trip(
        self, method: str, url_path: str, headers: Mapping[str, str], content: bytes | None, timeout: float | None
    ) -> StreamedResponse:
        if (log := self.request_log(method, url_path)) is None:
            return await self._verified_round_trip(method, url_path, headers, content, timeout)
        from skiff.ctl.request_log import LoggedResponse

        log.request(headers, content)
        started_at = self._clock.monotonic()
        try:
            response = await self._verified_round_trip(method, url_path, headers, content, timeout)
        except httpx.TransportError:
            log.response(0, (), self._clock.monotonic() - started_at)
            raise
        log.response(response.status, response.headers, self._clock.monotonic() - started_at)
        return LoggedResponse(response, log)

    async def _verified_round_trip(self, *request: Any) -> StreamedResponse:
        """Tries OpenSSL's certificate verification first: importing Go's rules takes a fifth of a command."""
        if self._retired is None and self.config.ca:
            try:
                return await super()._round_trip(*request)
            except httpx.ConnectError:  # nothing was sent
                if self._retired is None:
                    self._retired = self._round_tripper
                    self._round_tripper = self._new_round_tripper(self.config)
        return await super()._round_trip(*request)

    async def close(self) -> None:
        await super().close()
        if self._retired is not None:
            await self._retired.close()

    def _headers(self) -> dict[str, str]:
        headers = super()._headers()
        if self._flags.username:
            login = f"{self._flags.username}:{self._flags.password or ''}"
            headers["Authorization"] = f"Basic {b64encode(login.encode()).decode()}"
        if self._flags.as_user:
            headers["Impersonate-User"] = self._flags.as_user
        if self._flags.as_uid:
            headers["Impersonate-Uid"] = self._flags.as_uid
        for pair in self._flags.as_user_extra:
            key, _, value = pair.partition("=")
            headers[f"Impersonate-Extra-{quote(key)}"] = value
        for number, group in enumerate(self._flags.as_group):  # vary the case to repeat a header in a dict
            name = "impersonate-group"
            headers["".join(c.upper() if number >> index & 1 else c for index, c in enumerate(name))] = group
        return headers

    async def request(self, method: str, path: str, **kwargs: Any) -> RestResponse:
        try:
            response = await super().request(method, path, **kwargs)
        except StatusError as error:
            namespace_match = re.search("/namespaces/([^/]+)/.", path)
            if namespace_match and f'"{namespace_match[1]}"' not in error.message:
                error.add_note(f"namespace {namespace_match[1]}")
            raise
        for warning in response.warnings:
            for text in _WARNING.findall(warning):
                if text not in self.warnings:
                    self.warnings.add(text)
                    click.echo("Warning: " + re.sub(r"\\(.)", r"\1", text), err=True)
        return response
