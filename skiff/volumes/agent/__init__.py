"""A node's part of transfers: the agent's services `NodeVolumes`, `DeltaSender` and `DeltaReceiver`.

File lists and streams come from another node, and are hostile.
"""
