"""All services take the flag of upstream's features, by the same rules."""

from collections.abc import Callable

import pytest

import controller_manager.options
import kube_proxy.__main__
import kubelet.settings
import scheduler.__main__
from apiserver import options
from component_base.flags import FlagError, FlagSet

SERVICES = [
    options.build_flag_set,
    controller_manager.options.flags,
    kube_proxy.__main__.flags,
    kubelet.settings.flags,
    scheduler.__main__.flags,
]


@pytest.mark.parametrize("flags", SERVICES)
def test_features_are_known_to_all_services(flags: Callable[[], FlagSet]) -> None:
    needed = ["--etcd-servers=http://x:1"] if flags is options.build_flag_set else []

    def chosen(text: str) -> object:
        return flags().parse_or_raise([*needed, f"--feature-gates={text}"])["feature-gates"]

    assert chosen("GenericWorkload=true,DynamicResourceAllocation=true")
    for text, complaint in {
        "DynamicResourceAllocation=false": "DynamicResourceAllocation is locked to true",
        "GenericWork=true": "unrecognized feature gate: GenericWork; did you mean GenericWorkload",
        "GenericWorkload=maybe": "'maybe' is not true or false",
        "GenericWorkload": "'GenericWorkload' is not of the form key=value",
    }.items():
        with pytest.raises(FlagError, match=f"^--feature-gates: {complaint}"):
            chosen(text)
