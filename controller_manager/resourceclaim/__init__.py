"""Pods' ResourceClaims (dynamic resource allocation, KEP-4381): created from templates and released after use."""
