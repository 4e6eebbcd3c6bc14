"""Contracts between components: the annotations, Secrets and ConfigMaps they communicate through, and shared rules."""
