"""Validation and formatting that several kinds share: metadata, resource quantities, table cells, IP addresses."""
