"""The volume controllers: PVC binding, PV release, attach and detach, provisioning and ephemeral volumes."""
