"""Admission control: plugins that mutate or deny a request between decoding and storage.

`options.build` creates the chain in upstream's order. Its `mutate` runs before object validation, `validate` after.
"""
