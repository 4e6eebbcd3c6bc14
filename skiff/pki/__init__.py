"""Certificate authorities, certificates, kubeconfigs, encryption keys and bootstrap tokens."""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
