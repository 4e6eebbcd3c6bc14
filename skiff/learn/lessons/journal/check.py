claim = require("persistentvolumeclaim/journal")
goal(claim["metadata"]["uid"] in claim["spec"]["volumeName"], "The PVC still has its first volume.")
goal(claim["spec"]["resources"]["requests"]["storage"] == "200Mi", "It requests 200Mi.")
