"""Certificates of a store that runs outside the cluster: made for a new one, kept from one that is there.

No service can renew them, since only the user knows the folder and reaches the members' hosts. So they last as long as
their authority.

FOLDER/ca.crt ca.key               its authority; the key is needed only to make more certificates
FOLDER/client.crt client.key       what apiservers show it
FOLDER/ADDRESS/server.crt server.key   what the member at this address shows clients and the other members
"""

from collections.abc import Sequence
from pathlib import Path

from component_base.clock import Clock
from component_base.pki import CA_DAYS, Usage, days_left, write_file
from skiff.cluster.config.settings import OUTSIDE_STORE, Layout, SettingsError
from skiff.cluster.pki.certificates import PlannedCertificate, ensure_authority, ensure_pair, is_issued_by


def make(folder: Path, addresses: Sequence[str], clock: Clock) -> list[Path]:
    """Certificates for the masters and for members at these addresses. Returns the written ones.

    Those that are there and do not end soon are kept, and so is the authority. Raises SettingsError if it has ended or
    is damaged.
    """
    written: list[str] = []
    authority = ensure_authority(folder, "ca", "etcd-ca", clock, written)
    if days_left(authority.certificate_pem, clock.now()) <= 0:
        raise SettingsError(f"FOLDER: the authority {folder / 'ca.crt'} has ended; name a new folder")
    both = Usage.SERVER | Usage.CLIENT
    wanted = [PlannedCertificate("client", "ca", "kube-apiserver-etcd-client")]
    for address in addresses:
        wanted.append(
            PlannedCertificate(f"{address}/server", "ca", address, (), ("localhost",), ("127.0.0.1", address), both)
        )
    written += [item.path for item in wanted if ensure_pair(folder, item, authority, clock, CA_DAYS)]
    return [folder / f"{name}.crt" for name in written]


def keep(layout: Layout, folder: Path) -> None:
    """Copy what the apiserver needs to the cluster's own files. Raises SettingsError."""
    try:
        contents = {name: (folder / Path(name).name).read_bytes() for name in OUTSIDE_STORE}
    except OSError as error:
        raise SettingsError(f"--etcd-certificates: {error.filename} cannot be read: {error.strerror}") from error
    if not is_issued_by(contents[OUTSIDE_STORE[1]], contents[OUTSIDE_STORE[0]]):
        raise SettingsError(f"--etcd-certificates: {folder / 'client.crt'} is not issued by {folder / 'ca.crt'}")
    for name, content in contents.items():
        write_file(layout.pki / name, content, 0o600 if name.endswith(".key") else 0o644)
