"""The aggregation layer: API groups served by extension API servers, as registered by APIService objects."""
