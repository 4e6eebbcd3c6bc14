"""Validates `--registry-mirror`."""

from collections.abc import Mapping

from skiff.errors import CommandError


def check_mirrors(mirrors: Mapping[str, str]) -> None:
    for registry, url in mirrors.items():
        if not registry or "/" in registry or not url.startswith(("http://", "https://")):
            value = f"{registry}={url}".rstrip("=")
            raise CommandError(f"--registry-mirror: {value!r} must look like docker.io=https://mirror.example:5000")
