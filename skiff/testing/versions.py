"""Runs tests on several Kubernetes versions: the option `--kubernetes-version`, its marker and its fixture."""

from collections.abc import Iterable

import pytest

from skiff.testing.releases import resolve_version, supported_versions


def add_options(parser: pytest.Parser) -> None:
    group = parser.getgroup("skiff")
    help_text = "Kubernetes version of the test clusters, such as 1.34, or `all`; with several, tests run on each"
    group.addoption("--kubernetes-version", action="append", default=[], metavar="VERSION", help=help_text)
    parser.addini("kubernetes_versions", help_text, type="args")
    help_text = "feature gates of the test clusters, such as ImageVolume=true"
    group.addoption("--kubernetes-feature-gates", default="", metavar="NAME=BOOL,...", help=help_text)
    parser.addini("kubernetes_feature_gates", help_text)


def configure(config: pytest.Config) -> None:
    """Registers the marker. Raises pytest.UsageError for an unsupported version."""
    config.addinivalue_line("markers", "kubernetes_version(*versions): run the test on these Kubernetes versions")
    selected_versions(config)


def selected_versions(config: pytest.Config) -> list[str]:
    """Returns the versions from the command line, else those from the ini file; empty if neither has any."""
    return _resolve(config.getoption("--kubernetes-version") or config.getini("kubernetes_versions"))


def feature_gates(config: pytest.Config) -> str:
    """Returns the selected gates in the syntax of the apiserver's --feature-gates."""
    return str(config.getoption("--kubernetes-feature-gates") or config.getini("kubernetes_feature_gates"))


def _resolve(values: Iterable[object]) -> list[str]:
    versions = set()
    for value in values:
        for text in str(value).split(","):
            try:
                versions.update(supported_versions() if text == "all" else [resolve_version(text)])
            except ValueError as error:
                raise pytest.UsageError(str(error)) from None
    return sorted(versions)


def parametrize(metafunc: pytest.Metafunc) -> None:
    """Repeats a test that uses a cluster for each version of its marker, or else for each selected version."""
    if "kubernetes_version" not in metafunc.fixturenames:
        return
    marker = metafunc.definition.get_closest_marker("kubernetes_version")
    versions = _resolve(marker.args) if marker else selected_versions(metafunc.config)
    if versions:
        metafunc.parametrize("kubernetes_version", versions, indirect=True, scope="session")


@pytest.fixture(scope="session")
def kubernetes_version(request: pytest.FixtureRequest) -> str:
    """Returns the Kubernetes version of the test's cluster, such as "1.34"."""
    return resolve_version(getattr(request, "param", ""))
