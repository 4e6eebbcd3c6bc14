"""TokenRequest, TokenReview and the access reviews: virtual resources that are never stored.

`options.build` returns their handlers by (plural, subresource), and the ServiceAccount issuer's OIDC documents.
"""
