"""How the CRI shim tells the kubelet that an image did not come from a registry."""

#: An annotation in the `spec` of a CRI image that was built or loaded on a node, even if it has lost its tag since.
LOADED_ANNOTATION = "skiff.dev/loaded"
