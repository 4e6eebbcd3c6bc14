"""CustomResourceDefinitions (CRDs): serving, status and version conversion.

`kinds.py` watches CRDs, which is all that serving needs. `keeper.py` writes their status and deletes the custom
resources of a deleted CRD. Neither keeps state outside etcd, so any number of apiservers can run them at once.
"""
