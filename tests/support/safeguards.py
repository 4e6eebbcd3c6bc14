"""Reads the state of this process's safeguards as `skiff status` would."""

from component_base import metrics
from component_base.safeguards import Safeguard
from skiff.health.safeguards import failed_safeguards


def has_failed(safeguard: Safeguard) -> bool:
    return safeguard in failed_safeguards(metrics.exposition().decode())
