"""The preparation of builds. tests/docker_reference compares their results with Docker's."""

import os
import re
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import Mock

import pytest

from apimachinery import Obj
from cri_shim.images.dockerfile.base_images import config_for_buildah
from cri_shim.images.dockerfile.context import ContextCopy
from cri_shim.images.dockerfile.ignore_rules import IgnoreRules
from cri_shim.images.dockerfile.inputs import BuildInputs
from cri_shim.images.dockerfile.options import BuildOptions
from cri_shim.images.dockerfile.rewrite import BaseImage, Rewriter
from cri_shim.images.dockerfile.syntax import Instruction, parse


def requested_images(directory: Path, text: str, *flags: str) -> set[str]:
    """Rewrites a Dockerfile for buildah 1.28."""
    names = set()

    def get(name: str, platform: str) -> BaseImage:
        names.add(name)
        return BaseImage("id", {})

    options = BuildOptions.parse(flags)
    images = cast(Any, SimpleNamespace(get=get, work_dir=directory))
    inputs = BuildInputs(directory / "Dockerfile", str(directory), options, images, directory)
    Rewriter(inputs, (1, 28), options.build_args, options.platform_args("amd64")).rewrite(text)
    return names


def mount_warnings(mount: str, version: tuple[int, int]) -> list[str]:
    inputs = cast(Any, SimpleNamespace(is_context=lambda _: False, image=lambda *_: BaseImage("id", {})))
    text = f"FROM base\nWORKDIR /srv/app\nRUN --mount={mount} true"
    return Rewriter(inputs, version, {}, {}, "/home/me/builds").rewrite(text).warnings


def test_an_old_buildah_does_not_empty_the_image_or_remove_another_path_in_silence() -> None:
    with pytest.raises(ValueError, match="a mount at /home/me, after which the image is empty"):
        mount_warnings("type=tmpfs,target=/home/me", (1, 28))
    assert "/app in place of /home/app" in mount_warnings("type=tmpfs,target=/home/app", (1, 28))[0]
    assert not mount_warnings("type=tmpfs,target=/home/me", (1, 43))


def test_directories_that_buildah_1_39_may_leave_are_named() -> None:
    assert ": /home/app/.cache." in mount_warnings("type=cache,target=/home/app/.cache/pip", (1, 39))[0]
    assert ": /run/secrets." in mount_warnings("type=secret,id=token", (1, 39))[0]
    for target in ("/cache", "/srv/cache", "cache"):
        assert not mount_warnings(f"type=cache,target={target}", (1, 39))


def rewritten_on(settings: Obj, text: str = "", version: tuple[int, int] = (1, 28)) -> str:
    """Returns the Dockerfile that buildah gets for instructions that follow a base image with these settings."""
    inputs = cast(Any, SimpleNamespace(is_context=lambda _: False, image=lambda *_: BaseImage("id", settings)))
    return Rewriter(inputs, version, {}, {}).rewrite(f"FROM base\n{text}").text


def test_a_cache_id_reaches_buildah_only_as_a_hash() -> None:
    def cache_id(options: str) -> str:
        (found,) = re.findall(r",id=([0-9a-f]{32})\b", rewritten_on({}, f"RUN --mount=type=cache,{options} true"))
        return str(found)

    assert cache_id("id=pip,target=/a") == cache_id("id=pip,target=/b") != cache_id("id=npm,target=/a")
    assert cache_id("target=/a") == cache_id("id=/a,target=/b") != cache_id("target=/b")


def test_a_mount_in_a_base_images_trigger_needs_a_recent_buildah() -> None:
    trigger = "RUN --mount=type=tmpfs,target=/scratch true"
    with pytest.raises(ValueError, match=r"line 1: a base image whose ONBUILD RUN has a mount.* needs buildah 1\.39"):
        rewritten_on({"OnBuild": [trigger]})
    assert "--mount" in rewritten_on({"OnBuild": [trigger]}, version=(1, 39))
    assert "RUN true" in rewritten_on({"OnBuild": ["RUN true"]})
    assert "--mount" in rewritten_on({}, f"ONBUILD {trigger}\nFROM 0"), "the Dockerfile's own trigger"


@pytest.mark.parametrize("version", [(1, 37), (1, 43)])
def test_a_base_images_trigger_has_no_here_document(version: tuple[int, int]) -> None:
    trigger = "RUN cat <<END\ntext\nEND"
    with pytest.raises(ValueError, match="line 1: the base image has an ONBUILD with a here-document"):
        rewritten_on({"OnBuild": [trigger]}, version=version)
    assert trigger in rewritten_on({}, f"ONBUILD {trigger}\nFROM 0", version), "the Dockerfile's own trigger"


def test_an_argument_has_no_json_form_with_line_breaks() -> None:
    (instruction,) = parse(r'ARG ["one\ntwo"]')
    assert instruction.words() == [instruction.arguments]


def test_no_line_for_buildah_holds_two_instructions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Instruction, "words", lambda _: ["one\ntwo=3"])
    with pytest.raises(ValueError, match="as several instructions"):
        rewritten_on({"OnBuild": ["ARG one=3"]})


@pytest.mark.parametrize("trigger", ["FROM scratch", "MAINTAINER me", "ONBUILD RUN true", "UNKNOWN"])
def test_a_base_image_has_only_the_triggers_that_docker_allows(trigger: str) -> None:
    with pytest.raises(ValueError, match=r"line 1: the base image has ONBUILD .* not allowed"):
        rewritten_on({"OnBuild": [trigger]}, version=(1, 43))


@pytest.mark.parametrize(
    "config", [{"Config": {}}, {"config": {"volumes": {}}}, {"rootfs": {"Diff_IDs": []}}, {"config": {"Größe": 1}}]
)
def test_a_base_image_with_an_unusual_spelling_of_a_key_is_rejected(config: Obj) -> None:
    with pytest.raises(ValueError, match="the image base has the misspelled key"):
        config_for_buildah("base", config)


def test_buildah_gets_one_set_of_settings_without_those_that_the_rewriter_applies() -> None:
    kept = {"Cmd": ["true"], "Labels": {"größe": "1", "user": "me"}}
    settings = kept | {"OnBuild": ["RUN true"], "Volumes": {"/data": {}}}
    assert config_for_buildah("base", {"config": settings, "container_config": settings}) == {"config": kept}


@pytest.mark.parametrize("text", ["ENV COPIED=$TEXT", "WORKDIR $TEXT", "RUN --$TEXT true"])
def test_a_value_with_a_line_break_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="line break"):
        rewritten_on({"Env": ["TEXT=one\ntwo"]}, text)


def test_values_stay_within_their_instruction_and_word() -> None:
    text = rewritten_on({"Env": ["PORTS=80\n443"]}, "EXPOSE $PORTS\nUSER zoë")
    assert text.splitlines()[1:] == ["EXPOSE 80 443", 'USER "zoë"']


def test_the_images_that_a_dockerfile_needs(tmp_path: Path) -> None:
    text = """
        ARG GO="1.26"
        ARG BASE=gcr.io/distroless/static
        FROM unused
        FROM --platform=$BUILDPLATFORM golang:${GO} AS builder
        RUN --mount=type=bind,from=tools:2,target=/t make
        from ${BASE}:${TAG:-latest}
        COPY --chown=1:1 --from=builder /a /a
        COPY --from=nginx /b /b
    """
    expected = {"golang:1.27", "tools:2", "gcr.io/distroless/static:latest", "nginx"}
    assert requested_images(tmp_path, text, "--build-arg", "GO=1.27") == expected


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "no FROM"),
        ("FROM", "line 1: write FROM"),
        ("FROM $UNSET", "line 1: .* --build-arg"),
        ("FROM a AS b\nCOPY --from=b x y", "depends on itself"),
        ("FROM a\nENV A='b", "line 2: a closing '"),
        ("FROM a\nRUN <<END\ntrue", "has no end"),
        ("FROM a\n\nCOPY missing /", "line 3: missing is not in the build context"),
        ("FROM a\nRUN <<END\nEND\nRUN --network=none true", "(?s)line 2: a here.*line 4: RUN --network.*conda-forge"),
    ],
)
def test_errors_say_what_to_change(tmp_path: Path, text: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        requested_images(tmp_path, text)


def test_only_requested_files_of_the_context_are_copied(tmp_path: Path) -> None:
    context = tmp_path / "context"
    (cache := context / "cache").mkdir(parents=True)
    for path in (tmp_path / "outside", context / "used", context / "unused"):
        path.touch()
    for name, target in {"up": "..", "absolute": str(tmp_path), "loop": "loop"}.items():
        (context / name).symlink_to(target)
    os.mkfifo(context / "pipe")
    copy = ContextCopy(context, cache / "copy", IgnoreRules(""), cache)
    assert copy.add("up/used") == ["used"]
    assert not (copy.directory / "unused").exists()
    for pattern in ("../outside", "up/outside", "absolute/outside", "pipe", "cache"):
        assert copy.add(pattern) == []
    with pytest.raises(ValueError, match="too many symbolic links"):
        copy.add("loop")


def test_ignored_directories_are_searched_only_for_possible_exceptions() -> None:
    rules = IgnoreRules("*\n!src/*.py\n!*.md\n!lib/**/keep\nlib/vendor")
    directories = "src", "src/deep", "source", "lib", "lib/a/b", "lib/vendor", "node_modules"
    assert list(filter(rules.may_have_exceptions_in, directories)) == ["src", "lib", "lib/a/b"]


def test_pipes_and_hard_links_get_a_warning_only_if_the_build_uses_them(tmp_path: Path) -> None:
    (context := tmp_path / "context").mkdir()
    (context / ".dockerignore").write_text("ignored")
    (context / "first").touch()
    (context / "second").hardlink_to(context / "first")
    for name in ("ignored", "pipe", "pipe2"):
        os.mkfifo(context / name)
    images = cast(Any, SimpleNamespace(work_dir=tmp_path))
    inputs = BuildInputs(context / "Dockerfile", str(context), BuildOptions.parse([]), images, tmp_path)
    for pattern in ("first", "first", "*/other"):
        inputs.files("", pattern)
    assert inputs.warnings() == []
    inputs.files("", ".")
    pipes, links = inputs.warnings()
    assert pipes.startswith(f"{context}/pipe and 1 more: named pipes")
    assert links.startswith(f"{context}/second: hard links")


def rewritten_mount(directory: Path, options: str) -> str:
    """Returns the RUN instruction that buildah gets for a mount, in a context with links to its directory `real`."""
    context = directory / "context"
    for name in ("real", "a,b"):
        (context / name).mkdir(parents=True)
    for name, target in {"relative": "../real", "absolute": "/real", "comma": "a,b"}.items():
        (context / name).symlink_to(target)
    images = cast(Any, SimpleNamespace(work_dir=directory))
    inputs = BuildInputs(context / "Dockerfile", str(context), BuildOptions.parse([]), images, directory)
    text = f"FROM scratch AS first\nFROM scratch\nRUN --mount={options},target=/m true"
    return Rewriter(inputs, (1, 28), {}, {}).rewrite(text).text.splitlines()[-1]


@pytest.mark.parametrize(
    ("options", "source"),
    [
        ("source=../real", "real"),
        ("src=relative", "real"),
        ("source=absolute,rw", "real"),
        ("source=real/..", "."),
        ("from=first,source=/a/../real", "real"),
        ("type=cache,source=a/../real", "real"),
    ],
)
def test_the_source_of_a_mount_is_resolved_within_its_origin(tmp_path: Path, options: str, source: str) -> None:
    assert f",source={source}," in rewritten_mount(tmp_path, options)


def test_a_resolved_source_cannot_become_several_options(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="line 3: buildah would misread"):
        rewritten_mount(tmp_path, "source=comma")


@pytest.mark.parametrize("change", ["name", "content", "mode", "link", "time"])
def test_the_cache_key_of_files_depends_on_all_but_their_time(tmp_path: Path, change: str) -> None:
    def digest(name: str) -> str:
        copy = ContextCopy(context, tmp_path / name, IgnoreRules(""), tmp_path)
        return copy.digest(copy.add("."))

    (context := tmp_path / "context").mkdir()
    (file := context / "file").write_text("one")
    (link := context / "link").symlink_to("one")
    before = digest("before")
    match change:
        case "name":
            file.rename(context / "file2")
        case "content":
            file.write_text("two")
        case "mode":
            file.chmod(0o755)
        case "link":
            link.unlink()
            link.symlink_to("two")
        case "time":
            os.utime(file, (1, 1))
    assert (digest("after") == before) == (change == "time")


def test_a_copy_of_the_context_keeps_the_modification_times_that_buildah_1_39_hashes(tmp_path: Path) -> None:
    context = tmp_path / "context"
    (context / "src").mkdir(parents=True)
    (context / "src/main").write_text("one")
    (context / "src/link").symlink_to("main")
    times = {".": 1000, "src": 2000, "src/main": 3000, "src/link": 4000}
    for name, seconds in times.items():
        os.utime(context / name, (0, seconds), follow_symlinks=False)
    copy = ContextCopy(context, tmp_path / "copy", IgnoreRules(""), tmp_path)
    copy.add("src/link")
    assert {name: (copy.directory / name).lstat().st_mtime for name in copy.add(".")} == times


@pytest.mark.parametrize("context", ["link", "link/app"])
def test_a_context_behind_a_link_is_rejected_on_request(tmp_path: Path, context: str) -> None:
    (tmp_path / "host/app").mkdir(parents=True)
    (tmp_path / "link").symlink_to("host")
    (cache := tmp_path / "cache").mkdir()

    def inputs(*flags: str) -> BuildInputs:
        return BuildInputs(
            Path("Dockerfile"), str(tmp_path / context), BuildOptions.parse(flags), Mock(work_dir=cache), cache
        )

    assert inputs().files("", ".")
    with pytest.raises(NotADirectoryError, match="symbolic link"):
        inputs("--no-context-symlinks").files("", ".")
