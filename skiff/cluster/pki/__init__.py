"""Certificate authorities, certificates, kubeconfigs, encryption keys and bootstrap tokens."""
