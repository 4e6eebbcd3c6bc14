"""Our UUIDs equal those of the module uuid, which we do not import."""

from __future__ import annotations

import os
import uuid

from component_base.rng import random_suffix, seeded, uuid4


def test_identifiers_are_random_uuids_in_their_canonical_form() -> None:
    created = {uuid4() for _ in range(1000)}
    assert len(created) == 1000
    for text in created:
        parsed = uuid.UUID(text)
        assert (str(parsed), parsed.version, parsed.variant) == (text, 4, uuid.RFC_4122)


def test_suffixes_are_five_letters_of_which_none_is_left_out() -> None:
    rng = seeded(1)
    created = [random_suffix(rng) for _ in range(2000)]
    assert {len(suffix) for suffix in created} == {5}
    for place in range(5):
        assert {suffix[place] for suffix in created} == set("bcdfghjklmnpqrstvwxz2456789")


def test_a_forked_process_makes_names_of_its_own() -> None:
    uuid4()
    reader, writer = os.pipe()
    child = os.fork()
    if child == 0:
        os.write(writer, uuid4().encode())
        os._exit(0)
    os.waitpid(child, 0)
    assert os.read(reader, 36).decode() != uuid4()
    os.close(reader)
    os.close(writer)
