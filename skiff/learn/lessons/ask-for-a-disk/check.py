claim, spec = require("persistentvolumeclaim/notes"), require("deployment/notes")["spec"]["template"]["spec"]
goal("'claimName': 'notes'" in str(spec.get("volumes")), "The pods of `notes` have it as a volume.")
goal("'mountPath': '/data" in str(spec["containers"]), "They see it at `/data`.")
goal(claim["status"]["phase"] == "Bound", "The cluster has made a volume for it.")
