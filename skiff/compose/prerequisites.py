"""Finds all that `skiff compose` lacks on this host, before anything is started."""

import os
from collections.abc import Callable, Iterator
from pathlib import Path

from skiff import image_builders, prerequisites
from skiff.compose.project import Project
from skiff.compose.target import Target
from skiff.node.config import user_kubeconfig
from skiff.node.config.settings import DEFAULT_STATE
from skiff.prerequisites import PrerequisiteError, Problem
from skiff.rootless import namespaces
from skiff.rootless import prerequisites as rootless


def load_checked(load: Callable[[], Project], target: Target, builds: bool) -> Project:
    """Returns the result of `load`. Raises one CommandError for all that is missing to read, build and run the project.

    `builds` says whether the command builds the images of the services that have a `build` section.
    """
    try:
        project = load()  # first, since a file that cannot run on any cluster makes the rest irrelevant
    except PrerequisiteError as error:
        # Without Compose, it is not known whether the project builds anything.
        for_builds = [
            Problem(f"Only for services with `build`: {description}", command)
            for description, command in (build_problems(target) if builds else ())
        ]
        raise PrerequisiteError([*error.problems, *_cluster_problems(target), *for_builds]) from None
    builds = builds and any("build" in service for service in project.services.values())
    prerequisites.require([*_cluster_problems(target), *(build_problems(target) if builds else ())])
    return project


def _cluster_problems(target: Target) -> list[Problem]:
    """Returns what is missing to start a rootless cluster, if one must be started. Raises CommandError."""
    if target.rootless and not namespaces.is_running(target.rootless):
        return rootless.find_problems()
    return []


def build_problems(target: Target) -> Iterator[Problem]:
    """Yields what `skiff image build` lacks for a cluster on this host. Container clusters bring their engine."""
    state_dir = Path(os.environ.get("SKIFF_STATE_DIR") or DEFAULT_STATE)
    if target.rootless:
        yield from image_builders.missing_buildah()
    elif target.context == user_kubeconfig.CONTEXT and os.path.isdir(state_dir):
        yield from image_builders.problems_on_host(state_dir, os.environ.get("SKIFF_ENGINE"))
