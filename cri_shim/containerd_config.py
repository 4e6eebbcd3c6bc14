"""The configuration of skiff's private containerd, whose root, state and socket are separate from the host's."""

import json
from collections.abc import Mapping

from cri_shim.images.registry_hosts import HOSTS_DIRECTORY

CRI_PLUGIN = "io.containerd.grpc.v1.cri"


def containerd_config(
    root: str,
    state: str,
    socket: str,
    cri_plugin: bool = False,
    *,
    cni_bin_dir: str = "/usr/lib/cni",
    cni_conf_dir: str = "/etc/cni/net.d",
    registry_hosts_dir: str = str(HOSTS_DIRECTORY),
    runtimes: Mapping[str, str] | None = None,
) -> str:
    """Returns containerd's config.toml.

    With `cri_plugin`, containerd itself serves CRI on `socket`, and our pause image must be loaded first. `runtimes`
    has that plugin's OCI runtime binaries besides runc, by handler.
    """
    disabled = ["io.containerd.internal.v1.opt"] if cri_plugin else ["io.containerd.internal.v1.opt", CRI_PLUGIN]
    text = f"""version = 2
root = {json.dumps(root)}
state = {json.dumps(state)}
disabled_plugins = {json.dumps(disabled)}

[grpc]
  address = {json.dumps(socket)}

[debug]
  level = "warn"
"""
    if not cri_plugin:
        return text
    # The restriction lets it run without CAP_SYS_RESOURCE.
    return f"""{text}
[plugins."{CRI_PLUGIN}"]
  sandbox_image = "skiff.local/pause:1"
  restrict_oom_score_adj = true
  image_pull_with_sync_fs = true
  stream_server_address = "127.0.0.1"
  stream_server_port = "0"
  [plugins."{CRI_PLUGIN}".cni]
    bin_dir = {json.dumps(cni_bin_dir)}
    conf_dir = {json.dumps(cni_conf_dir)}
    ip_pref = "cni"
  [plugins."{CRI_PLUGIN}".registry]
    config_path = {json.dumps(registry_hosts_dir)}
{_runtime_tables(runtimes) if runtimes else ""}"""


def _runtime_tables(runtimes: Mapping[str, str]) -> str:
    table = f'plugins."{CRI_PLUGIN}".containerd.runtimes'
    text = ""
    for handler in ("runc", *runtimes):  # any entry replaces containerd's default
        text += f'  [{table}.{handler}]\n    runtime_type = "io.containerd.runc.v2"\n'
        if handler in runtimes:
            text += f"  [{table}.{handler}.options]\n    BinaryName = {json.dumps(runtimes[handler])}\n"
    return text
