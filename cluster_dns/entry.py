"""Cluster DNS's interface for `skiff`: the validation of ConfigMap coredns-custom."""

from cluster_dns.corefile import ConfigError, parse_config

__all__ = ["ConfigError", "parse_config"]
