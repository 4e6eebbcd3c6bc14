"""Custom resources: applies the schema of a CustomResourceDefinition (CRD) to objects.

Start with `crd_version.CustomResourceVersion`, which describes one version of a CRD.
The other modules use a compiled schema to
prune, default, validate, or derive the types for server-side apply. Nothing is imported here, since clusters without
CRDs need none of it.
"""
