goal(require("persistentvolumeclaim/archive")["status"]["phase"] == "Bound", "The claim `archive` has got the volume.")
