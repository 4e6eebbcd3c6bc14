goal(require("persistentvolumeclaim/archive")["status"]["phase"] == "Bound", "The PVC `archive` has got the volume.")
