"""Machinery shared by all API objects: resources, schemas, names, quantities, patches and selectors.

Nothing here performs I/O, reads a clock or draws randomness. Start with `resources.py`. Upstream: k8s.io/apimachinery.
"""

from typing import Any

#: The release of Kubernetes that is served, as `make kubernetes` has set it.
RELEASE = "1.37"
#: The releases that the apiserver can serve, oldest first: RELEASE and the three before it. See `features.py`.
RELEASES = tuple(f"1.{int(RELEASE.removeprefix('1.')) - age}" for age in (3, 2, 1, 0))

#: An object of the API, as parsed from JSON. Field names are the API's own (`metadata`, …); values are not converted,
#: so quantities are still texts.
Obj = dict[str, Any]
