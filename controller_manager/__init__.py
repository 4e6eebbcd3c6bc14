"""The controller manager: each controller compares desired with actual state and plans the writes that reconcile them.

Begin with `replicaset/controller.py`, which is short and typical. `kubeclient/controller_runner.py` runs all of them,
and `kubeclient/reconcile_plan.py` has the actions for their plans. `catalog.py` lists them by upstream's names.
"""
