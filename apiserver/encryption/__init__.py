"""Encryption at rest (`--encryption-provider-config`), with upstream's configuration and storage formats.

`store.py` is an etcd client that encrypts on write and decrypts on read. `configuration.py` parses the file,
`providers.py` selects the key, `ciphers.py` implements the formats, and `key_manager.py` calls KMS plugins and reloads
the file.
"""
