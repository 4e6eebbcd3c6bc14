"""CustomResourceDefinitions (CRDs): serving, status and version conversion.

`crd_registry.py` watches CRDs, which is all that serving needs. `crd_controller.py` writes their status and deletes the
custom resources of a deleted CRD. Neither keeps state outside etcd, so any number of apiservers can run them at once.
"""
