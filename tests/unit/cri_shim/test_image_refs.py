"""The names of loaded images: from the archive, from the user, or from the file's name."""

from __future__ import annotations

import pytest

from cri_shim.images.image_refs import resolve_archive_name


@pytest.mark.parametrize(
    ("written", "wanted", "path", "expected"),
    [
        ("example.org/app:1", "", "x.tar", "example.org/app:1"),
        ("busybox:1.36", "", "x.tar", "docker.io/library/busybox:1.36"),
        ("v1.0-RC1", "", "/home/me/app.tar", "docker.io/library/app:v1.0-RC1"),
        ("latest", "", "one.oci.tar.gz", "docker.io/library/one:latest"),
        ("", "", "My App__1.2 (copy).TGZ", "docker.io/library/my-app-1.2-copy:latest"),
        ("v1", "", "/layouts/..._", "docker.io/library/image:v1"),
        ("v1.0-RC1", "example.org/app", "x.tar", "example.org/app:v1.0-RC1"),
        ("v1.0-RC1", "example.org:5000/app", "x.tar", "example.org:5000/app:v1.0-RC1"),
        ("other/thing:3", "app", "x.tar", "docker.io/library/app:3"),
        ("other/thing:3", "app:4", "x.tar", "docker.io/library/app:4"),
    ],
)
def test_names(written: str, wanted: str, path: str, expected: str) -> None:
    assert resolve_archive_name(written, wanted, path) == expected


@pytest.mark.parametrize(("written", "wanted"), [("v 1", ""), ("", "Not/A Name")])
def test_invalid_image_name_is_rejected(written: str, wanted: str) -> None:
    with pytest.raises(ValueError, match="is not a valid image reference"):
        resolve_archive_name(written, wanted, "x.tar")
