"""Rewrites a Dockerfile into one that means to buildah what the original means to BuildKit.

buildah's cache compares the text of instructions. So variables are replaced by their values, and a step with inputs
that its text does not show, such as mounted files, follows a label with their checksum. tests/docker_reference has a
case for each rule.
"""

import functools
import hashlib
import json
import posixpath
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import PurePosixPath
from typing import NamedTuple, Protocol

from apimachinery import Obj
from cri_shim.images.dockerfile import versions
from cri_shim.images.dockerfile.ignore_rules import has_wildcards
from cri_shim.images.dockerfile.syntax import Instruction, parse, parse_mount, quote

#: The finished image does not have this label.
CACHE_LABEL = "skiff.local/cache-key"
#: The name of an additional context without files, which the build needs.
EMPTY_CONTEXT = "empty-directory"
#: What BuildKit adds to an image without one.
DEFAULT_PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
#: Computes a checksum. Most are never needed.
Digest = Callable[[], str]
#: As in Docker, all instructions except FROM, MAINTAINER and ONBUILD.
_TRIGGER_KEYWORDS = (
    *("ADD", "ARG", "CMD", "COPY", "ENTRYPOINT", "ENV", "EXPOSE", "HEALTHCHECK"),
    *("LABEL", "RUN", "SHELL", "STOPSIGNAL", "USER", "VOLUME", "WORKDIR"),
)
_URL = re.compile(r"\w+://|git@")


class BaseImage(NamedTuple):
    id: str
    #: The "config" object of the image's configuration.
    config: Obj


class Files(NamedTuple):
    #: What buildah calls their context, stage or image.
    origin: str
    digest: Digest


class Rewritten(NamedTuple):
    #: A Dockerfile whose last stage is the target.
    text: str
    #: What the image's "config" object needs in addition. Old versions of buildah would discard writes below a VOLUME,
    #: and all would run an ONBUILD trigger as it is.
    settings: Obj
    warnings: list[str]

    def finish(self, config: Obj, labels: Mapping[str, str]) -> Obj:
        """Returns the final configuration of the image that buildah has built, with the labels of the command line."""
        settings = (config.get("config") or {}) | self.settings
        settings["Labels"] = {**(settings.get("Labels") or {}), **labels}
        settings["Labels"].pop(CACHE_LABEL, None)
        finished = config | {"config": settings}
        finished.pop("container_config", None)  # buildah's copy of the settings, with the cache key
        if "history" in config:
            finished["history"] = list(map(_without_cache_key, config["history"]))
        return finished


def _without_cache_key(step: Obj) -> Obj:
    """Returns an entry of an image's history without the key, since those who get the image must not learn it."""
    if CACHE_LABEL not in step.get("created_by", ""):
        return step
    return step | {"created_by": f"LABEL {CACHE_LABEL}"}


class Inputs(Protocol):
    """The files and images of a build. The main context has the name ""."""

    def is_context(self, name: str) -> bool:
        """Returns whether a name is that of a context, which takes precedence over a stage."""

    def image(self, name: str, platform: str) -> BaseImage | None:
        """Makes an image available. Returns None for `scratch`, and for a context that is not an image."""

    def files(self, origin: str, pattern: str) -> Files | None:
        """Makes files of a context or image available. Returns None if it is known that there are none."""

    def resolve(self, origin: str, path: str) -> str | None:
        """Follows the links in a path that `files` has made available, with the context as the root directory.

        Returns a relative path; None if it does not exist, and `path` itself if `origin` is not a directory.
        """

    def disposable_copy(self, context: str, path: str) -> str:
        """Returns the name of a new context with a copy of the path; "" if `context` is not a directory."""

    def unique_key(self) -> str:
        """Returns a cache key that no other build has."""


@dataclass
class _Stage:
    lines: list[str] = field(default_factory=list)
    #: The values of ARG and ENV.
    variables: dict[str, str] = field(default_factory=dict)
    arguments: dict[str, str] = field(default_factory=dict)
    environment: dict[str, str] = field(default_factory=dict)
    workdir: str = "/"
    user: str = ""
    shell: tuple[str, ...] = ()
    volumes: tuple[str, ...] = ()
    triggers: tuple[str, ...] = ()
    #: All that the stage's files depend on, besides `lines` and `arguments`.
    inputs: list[Digest] = field(default_factory=list)

    def digest(self) -> str:
        return _checksum(self.lines, self.arguments, [digest() for digest in self.inputs])

    def add_cache_key(self, *values: object) -> None:
        self.lines.append(f"LABEL {CACHE_LABEL}={_checksum(*values)}")


class Rewriter:
    """Rewrites one Dockerfile. `platform_args` has the predefined arguments, such as TARGETARCH.

    `storage` is the real path of buildah's storage. `cache_secret` is part of the cache key of every step: buildah
    looks for a step's result among all images in its storage, which include the base images of other builds.
    """

    def __init__(
        self,
        inputs: Inputs,
        buildah: versions.Version,
        build_args: Mapping[str, str],
        platform_args: Mapping[str, str],
        storage: str = "/",
        cache_secret: str = "",
    ) -> None:
        self._cache_secret = cache_secret
        self._inputs = inputs
        self._buildah = buildah
        self._storage = storage
        self._build_args = build_args
        self._globals = {name: build_args.get(name, value) for name, value in platform_args.items()}
        self._sources: list[list[Instruction]] = []
        #: The names of the stages in lower case, or else their numbers.
        self._names: list[str] = []
        #: The stages that the target needs, each after those that it needs itself.
        self._stages: dict[int, _Stage] = {}
        self._started: set[int] = set()
        self._unsupported: list[tuple[int, str]] = []
        self._generation = ""
        self._warnings: list[str] = []

    def rewrite(self, text: str, target: str = "", generation: str = "") -> Rewritten:
        """Rewrites the stages that the target needs. A new `generation` invalidates the cache of all steps.

        Raises ValueError, which names all lines that this buildah cannot build.
        """
        self._generation = generation
        lines = []
        for instruction in parse(text):
            if instruction.keyword == "FROM":
                words = instruction.arguments.lower().split()
                if len(words) != 1 and words[1:-1] != ["as"]:
                    raise ValueError(f"line {instruction.line}: write FROM IMAGE or FROM IMAGE AS NAME")
                self._names.append(words[2] if words[1:] else str(len(self._names)))
                self._sources.append([instruction])
            elif self._sources:
                self._sources[-1].append(instruction)
            elif instruction.keyword == "ARG":
                declared = self._declare(instruction, self._globals)
                lines += [f"ARG {name}" for name in declared if name in self._build_args]  # or buildah warns
            else:
                raise ValueError(f"line {instruction.line}: only ARG can come before FROM")
        if not self._sources:
            raise ValueError("there is no FROM")
        index = self._find_stage(target) if target else len(self._sources) - 1
        if index is None:
            raise ValueError(f"there is no stage {target}, only {', '.join(self._names)}")
        last = self._stage(index)
        if self._unsupported:
            problems = [f"  line {line}: {problem}" for line, problem in sorted(set(self._unsupported))]
            title = f"buildah {versions.format_version(self._buildah)} cannot build this:"
            raise ValueError("\n".join([title, *problems, versions.HOW_TO_UPGRADE]))
        lines += [line for stage in self._stages.values() for line in stage.lines]
        for line in lines:  # a base image chooses parts of them, and must not add an instruction that nobody checked
            if len(parse(line)) != 1:
                raise ValueError(f"buildah would read {line!r} as several instructions; check the base image")
        settings: Obj = {
            "Env": [f"{name}={value}" for name, value in last.environment.items()],
            "OnBuild": list(last.triggers) or None,
            "Volumes": {path: {} for path in last.volumes} or None,
        }
        return Rewritten("\n".join([*lines, ""]), settings, self._warnings)

    # Stages

    def _find_stage(self, name: str, before: int | None = None) -> int | None:
        matches = [index for index, own in enumerate(self._names[:before]) if name.lower() in (own, str(index))]
        return matches[-1] if matches and not self._inputs.is_context(name) else None

    def _stage_name(self, index: int) -> str:
        """Returns a name that buildah cannot confuse with an image or another stage."""
        return f"stage{index}-{self._names[index]}"

    def _stage(self, index: int) -> _Stage:
        if index not in self._stages:
            first = self._sources[index][0]
            if index in self._started:
                raise ValueError(f"line {first.line}: stage {self._names[index]} depends on itself")
            self._started.add(index)
            stage = self._start_stage(index, first)
            triggers, stage.triggers = stage.triggers, ()
            inherited = [replace(instruction, line=first.line) for instruction in parse("\n".join(triggers))]
            for instruction in (*inherited, *self._sources[index][1:]):
                self._add(stage, instruction)
            self._stages[index] = stage
        return self._stages[index]

    def _start_stage(self, index: int, instruction: Instruction) -> _Stage:
        base = instruction.expand(instruction.arguments.split()[0], self._globals)
        flags = _expand_flags(instruction, self._globals)
        if not base:
            raise ValueError(f"line {instruction.line}: the image's name is empty; pass it with --build-arg")
        if (parent_index := self._find_stage(base, before=index)) is not None:
            parent = self._stage(parent_index)
            base = self._stage_name(parent_index)
            stage = replace(parent, lines=[], inputs=[functools.cache(parent.digest)])
            stage.variables = dict(parent.variables)
            stage.arguments = dict(parent.arguments)
            stage.environment = dict(parent.environment)
        else:
            image = self._inputs.image(base, dict(flags).get("--platform", ""))
            if not image and base != "scratch":  # a context
                self._sources[index].insert(1, Instruction(instruction.line, "COPY", (f"--from={base}",), ". /"))
            base, config = image or ("scratch", {})
            stage = _Stage(workdir=posixpath.join("/", config.get("WorkingDir") or ""))
            stage.environment = dict(entry.partition("=")[::2] for entry in (DEFAULT_PATH, *(config.get("Env") or ())))
            stage.variables = dict(stage.environment)
            stage.user = config.get("User") or ""
            stage.shell = tuple(config.get("Shell") or ())
            stage.volumes = tuple(config.get("Volumes") or ())
            stage.triggers = tuple(config.get("OnBuild") or ())
            self._check_triggers(stage.triggers, instruction.line)
        stage.lines.append(" ".join(("FROM", *_format_flags(flags), base, "AS", self._stage_name(index))))
        # A stage that continues another has that one's key. buildah compares a base's layers, but not its settings.
        if parent_index is None and (self._generation or self._cache_secret):
            stage.add_cache_key(self._generation, self._cache_secret, base)
        self._add_arguments(stage, stage.arguments)
        return stage

    # Instructions

    def _add(self, stage: _Stage, instruction: Instruction) -> None:
        self._check_support(instruction)
        keyword = instruction.keyword
        if instruction.here_documents:
            stage.add_cache_key(instruction.here_documents, stage.variables)
        if keyword == "ARG":
            self._add_arguments(stage, self._declare(instruction, stage.variables))
        elif keyword in ("ENV", "LABEL"):
            self._add_assignments(stage, instruction)
        elif keyword in ("WORKDIR", "USER", "STOPSIGNAL", "EXPOSE"):
            self._add_setting(stage, keyword, instruction.expand(instruction.arguments, stage.variables))
        elif keyword == "SHELL":
            stage.shell = tuple(instruction.words())
            stage.lines.append(str(instruction))
        elif keyword in ("CMD", "ENTRYPOINT") and stage.shell and not re.match(r'\[\s*["\]]', instruction.arguments):
            stage.lines.append(f"{keyword} {json.dumps([*stage.shell, instruction.arguments])}")
        elif keyword == "VOLUME":
            stage.volumes += tuple(instruction.expand(word, stage.variables) for word in instruction.words())
        elif keyword == "ONBUILD":
            stage.triggers += (instruction.arguments + instruction.here_documents,)
        elif keyword in ("COPY", "ADD"):
            self._add_copy(stage, instruction)
        elif keyword == "RUN":
            self._add_run(stage, instruction)
        else:
            stage.lines.append(str(instruction))

    def _add_setting(self, stage: _Stage, keyword: str, value: str) -> None:
        if keyword == "USER":
            stage.user = value
        elif keyword == "WORKDIR":
            value = stage.workdir = posixpath.normpath(posixpath.join(stage.workdir, value))
            if value != "/":  # buildah would leave its creation, and so its owner, to a later step
                owner = f" --chown={quote(stage.user)}" if stage.user else ""
                stage.lines.append(f"COPY --from={EMPTY_CONTEXT}{owner} {_array(['.', value + '/'])}")
        if value or keyword != "EXPOSE":
            stage.lines.append(f"{keyword} {_single_ports(value) if keyword == 'EXPOSE' else quote(value)}")

    def _declare(self, instruction: Instruction, variables: dict[str, str]) -> dict[str, str]:
        """Adds the values of an ARG instruction to `variables`, and returns them."""
        declared = {}
        for word in instruction.words():
            name, has_default, default = word.partition("=")
            if name in self._build_args:
                declared[name] = self._build_args[name]
            elif has_default:
                declared[name] = instruction.expand(default, variables)
            elif name in self._globals:
                declared[name] = self._globals[name]
            variables.update(declared)
        return declared

    def _add_arguments(self, stage: _Stage, values: Mapping[str, str]) -> None:
        stage.arguments.update(values)
        for name, value in values.items():
            # buildah prints each line, and a value from the command line may be a password.
            stage.lines.append(f"ARG {name}" if name in self._build_args else f"ARG {name}={quote(value)}")
            if name in stage.environment:  # for RUN, the later of ARG and ENV counts; the image keeps only ENV
                stage.lines.append(f"ENV {name}={quote(stage.variables[name])}")

    def _add_assignments(self, stage: _Stage, instruction: Instruction) -> None:
        values = instruction.assignments(stage.variables)
        words = [f"{quote(name)}={quote(value)}" for name, value in values.items()]
        stage.lines.append(" ".join((instruction.keyword, *words)))
        if instruction.keyword == "ENV":
            stage.environment.update(values)
            stage.variables.update(values)

    def _add_copy(self, stage: _Stage, instruction: Instruction) -> None:
        flags = _expand_flags(instruction, stage.variables)
        options = dict(flags)
        words = [instruction.expand(word, stage.variables) for word in instruction.words()]
        if len(words) < 2:
            raise ValueError(f"line {instruction.line}: write {instruction.keyword} SOURCE... DESTINATION")
        origin = options.get("--from", "")
        sources = []
        for source in words[:-1]:
            if instruction.here_documents and source.startswith("<<"):
                sources.append(source)
            elif _URL.match(source):
                stage.inputs.append(self._inputs.unique_key)
                sources.append(source)
            # With --parents, ** matches any number of directories.
            elif files := self._files(origin, re.sub(r"\*\*.*", "*", source) if "--parents" in options else source):
                stage.inputs.append(files.digest)
                flags = [(name, files.origin if name == "--from" else value) for name, value in flags]
                sources.append(re.sub(r"^(\.\./)+", "", source) or ".")
            elif not has_wildcards(source):
                raise _not_found(instruction, source)
        if not sources:
            return
        if "--link" in options and ("--chown" in options or self._buildah < versions.COPY_LINK):
            flags = [flag for flag in flags if flag[0] != "--link"]
            if "--chown" not in options:  # with it, Docker makes an ordinary copy, too
                self._warn(instruction, "has no --link, so the copy follows symbolic links in its destination")
        arguments = instruction.arguments if instruction.here_documents else _array([*sources, words[-1]])
        stage.lines.append(str(replace(instruction, flags=_format_flags(flags), arguments=arguments)))

    def _add_run(self, stage: _Stage, instruction: Instruction) -> None:
        flags = []
        checksums = []
        targets = []
        for name, value in _expand_flags(instruction, stage.variables):
            if name == "--mount":
                mount = parse_mount(value)
                checksums += self._prepare_mount(stage, instruction, mount)
                if "target" in mount:
                    targets.append(mount["target"])
                elif mount["type"] == "secret" and "id" in mount:
                    targets.append(f"/run/secrets/{mount['id']}")
                value = _format_mount(instruction, mount)
            flags.append((name, value))
        if targets and self._buildah < versions.KEEPS_MOUNT_TARGETS:
            self._report_removed_paths(instruction, targets)
        elif self._buildah < versions.REMOVES_MOUNT_PARENTS:
            self._report_leftover_parents(stage, instruction, targets)
        if checksums:
            stage.add_cache_key(checksums)
        stage.lines.append(str(replace(instruction, flags=_format_flags(flags))))

    def _report_removed_paths(self, instruction: Instruction, targets: list[str]) -> None:
        """Old versions remove each target after the step, without the directories that it shares with `storage`."""
        removed = []
        for target in targets:
            rest = posixpath.relpath(target, posixpath.commonpath([target, self._storage]))
            if rest == ".":
                self._unsupported.append((instruction.line, f"a mount at {target}, after which the image is empty"))
            removed.append(target if f"/{rest}" == target else f"/{rest} in place of {target}")
        effect = f"removes mount targets from the image, and leaves their parents: {', '.join(removed)}"
        risk = "This version also lacks security fixes for mounts, so build only with images that you trust"
        self._warn(instruction, f"{effect}. If the image needs one of these, mount elsewhere. {risk}")

    def _report_leftover_parents(self, stage: _Stage, instruction: Instruction, targets: list[str]) -> None:
        """Warns of the targets' parents, except the working directory and its parents, which exist anyway."""
        parents = {posixpath.dirname(target) for target in targets}
        if leftover := sorted(path for path in parents if not PurePosixPath(stage.workdir).is_relative_to(path)):
            effect = f"creates missing mount targets, and leaves their parents in the image: {', '.join(leftover)}"
            self._warn(instruction, f"{effect}. If their owner matters, create them in an earlier step")

    def _prepare_mount(self, stage: _Stage, instruction: Instruction, mount: dict[str, str]) -> list[str]:
        """Adapts the options of a mount in place, and returns the checksums of the files that it shows."""
        if "target" in mount:
            mount["target"] = posixpath.normpath(posixpath.join(stage.workdir, mount["target"]))
        if mount["type"] == "cache":  # the ID becomes the name of a directory on the host
            mount["id"] = _checksum(self._generation, mount.get("id") or mount.get("target"))
        if "env" in mount:
            self._require(versions.SECRET_VARIABLES, instruction, "a secret with env=", "read it from /run/secrets")
        if "source" in mount:
            mount["source"] = posixpath.normpath(f"/{mount['source']}").lstrip("/") or "."
        origin = mount.get("from", "")
        if mount["type"] != "bind" and not origin:
            return []
        source = mount.get("source", ".")
        path = re.sub(r"[*?[\\]", r"\\\g<0>", source)
        if (files := self._files(origin, path)) is None:
            raise _not_found(instruction, source)
        if source != ".":
            if (resolved := self._inputs.resolve(origin, source)) is None:
                raise _not_found(instruction, source)
            mount["source"] = resolved
        if origin:
            mount["from"] = files.origin
        if mount["type"] == "bind" and "rw" in mount and self._buildah < versions.DISCARDS_WRITES_TO_MOUNTS:
            mount["from"] = self._inputs.disposable_copy(origin, path)
            if not mount["from"]:
                feature = "an `rw` mount of a stage or image"
                self._require(versions.DISCARDS_WRITES_TO_MOUNTS, instruction, feature, "use COPY --from")
        return [files.digest()]

    def _files(self, origin: str, pattern: str) -> Files | None:
        if (index := self._find_stage(origin)) is None:
            return self._inputs.files(origin, pattern)
        return Files(self._stage_name(index), functools.cache(self._stage(index).digest))

    # Messages

    def _check_support(self, instruction: Instruction) -> None:
        if instruction.here_documents:
            self._require(versions.HERE_DOCUMENTS, instruction, "a here-document", "put the text into a file")
        for flag in instruction.flags:
            if (name := flag.partition("=")[0]) in versions.FLAGS:
                version, alternative = versions.FLAGS[name]
                self._require(version, instruction, f"{instruction.keyword} {name}", alternative)

    def _check_triggers(self, triggers: Sequence[str], line: int) -> None:
        """Limits the ONBUILD instructions of an image, which the author of the Dockerfile does not see."""
        for trigger in parse("\n".join(triggers)):
            if trigger.keyword not in _TRIGGER_KEYWORDS:
                raise ValueError(f"line {line}: the base image has ONBUILD {trigger.keyword!r}, which is not allowed")
            # Its lines are not checked as instructions, so they are safe only if buildah ends it where `parse` does.
            if trigger.here_documents:
                problem = "the base image has an ONBUILD with a here-document, which skiff cannot check"
                raise ValueError(f"line {line}: {problem}; put that text into a file of the base image, or use another")
            if trigger.keyword == "RUN" and trigger.flags:
                feature = "a base image whose ONBUILD RUN has a mount or another flag"
                self._require(versions.TRIGGER_MOUNTS, replace(trigger, line=line), feature, "use another base image")

    def _require(self, version: versions.Version, instruction: Instruction, feature: str, alternative: str) -> None:
        if self._buildah < version:
            problem = f"{feature} needs buildah {versions.format_version(version)}; or {alternative}"
            self._unsupported.append((instruction.line, problem))

    def _warn(self, instruction: Instruction, difference: str) -> None:
        self._warnings.append(f"line {instruction.line}: buildah {versions.format_version(self._buildah)} {difference}")


def _expand_flags(instruction: Instruction, variables: Mapping[str, str]) -> list[tuple[str, str]]:
    """Returns the names and values of the flags, without those whose value has expanded to nothing."""
    flags = [instruction.expand(flag, variables).partition("=") for flag in instruction.flags]
    return [(name, value) for name, has_value, value in flags if value or not has_value]


def _single_ports(ports: str) -> str:
    """Lists each port of the ranges in the arguments of EXPOSE. buildah would store a range as one port."""

    def expand(match: re.Match[str]) -> str:
        first, last = int(match[1]), int(match[2])
        if not first <= last < 1 << 16:
            raise ValueError(f"EXPOSE {match[0]} is no range of ports; write FIRST-LAST, up to 65535")
        # buildah limits the length of a line.
        return " \\\n".join(f"{port}{match[3]}" for port in range(first, last + 1))

    return re.sub(r"(?<!\S)(\d+)-(\d+)(/\w+|)(?!\S)", expand, " ".join(ports.lower().split()))


def _format_flags(flags: Sequence[tuple[str, str]]) -> tuple[str, ...]:
    return tuple(f"{quote(name)}={quote(value)}" if value else quote(name) for name, value in flags)


def _format_mount(instruction: Instruction, mount: Mapping[str, str]) -> str:
    """Returns the value of `--mount`. Raises ValueError if splitting or expanding it again would change it."""
    options = [f"{name}={setting}" if setting else name for name, setting in mount.items()]
    for option in options:
        if re.search(r"""[,$"'\\\n]""", option):
            hint = "use a name without commas, quotes, backslashes and $"
            raise ValueError(f"line {instruction.line}: buildah would misread the mount option {option!r}; {hint}")
    return ",".join(options)


def _array(values: Sequence[str]) -> str:
    words = [quote(value) for value in values]
    return " ".join(words) if words == list(values) else json.dumps(words, ensure_ascii=False)


def _checksum(*values: object) -> str:
    return hashlib.sha256(json.dumps(values).encode()).hexdigest()[:32]


def _not_found(instruction: Instruction, source: str) -> ValueError:
    return ValueError(f"line {instruction.line}: {source} is not in the build context, or .dockerignore excludes it")
