"""Dynamic resource allocation (DRA): tracks published devices and allocates them to ResourceClaims."""
