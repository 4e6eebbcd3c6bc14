"""Gives a cluster that is restored on another host its own keys, so that TLS keeps it apart from the original.

See docs/decisions/0053-incarnations.md.
"""

import secrets

import msgspec

from component_base.clock import Clock
from component_base.processes import read_text_or_empty
from skiff.errors import CommandError
from skiff.node.config import node_state
from skiff.node.config.settings import INHERITED_CAS, INHERITED_TOKEN_KEYS, ClusterSettings, Layout
from skiff.pki import ca_rotation, encryption, file_transaction, rotation_record

#: Below `pki`: the ID of the incarnation to which the keys belong.
ID_FILE = "incarnation.txt"
#: Missing or empty in a cluster that was never restored on another host.
FILES = (ID_FILE, INHERITED_CAS, INHERITED_TOKEN_KEYS)


def read_id(layout: Layout) -> str:
    """Returns a control-plane node's incarnation, even if it has lost its keys; "" for a cluster's first one."""
    return read_text_or_empty(layout.pki / ID_FILE) or node_state.load(layout).incarnation


def create(config: ClusterSettings, staged: Layout, clock: Clock) -> str:
    """Replaces the CAs and the ServiceAccount key of an unpacked backup, and returns the new incarnation's ID.

    Only the public parts of the old ones are kept, for users' credentials. Raises CommandError, OSError.
    """
    identifier = secrets.token_hex(8)
    with file_transaction.locked(staged):
        encryption.ensure(staged.pki)  # early versions derive this key from the CA
        try:
            files = ca_rotation.generate(config, staged, clock)
        except ValueError as error:
            raise CommandError(f"the backup's keys are damaged ({error}); use another backup") from error
        for inherited, replaced in ((INHERITED_CAS, "ca.crt"), (INHERITED_TOKEN_KEYS, "sa.pub")):
            files[inherited] = "\n".join(
                read_text_or_empty(staged.pki / name) for name in (replaced, inherited)
            ).encode()
        # The ServiceAccount keys are not retired, since that would replace the tokens in Secrets.
        old_cas = {key for key in msgspec.json.decode(files[ca_rotation.RETIRED]) if key.startswith("sha256:")}
        files[ca_rotation.RETIRED] = msgspec.json.encode(sorted(old_cas | ca_rotation.load_retired_key_ids(staged)))
        files[ID_FILE] = identifier.encode()
        file_transaction.commit(staged, {staged.pki / name: content for name, content in files.items()})
    (staged.pki / rotation_record.STATE_FILE).unlink(missing_ok=True)
    return identifier
