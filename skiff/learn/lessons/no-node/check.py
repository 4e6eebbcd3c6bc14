report = require("deployment/report")
goal("'cpu': '500m'" in str(report["spec"]["template"]), "The container of `report` requests half a CPU.")
goal(report["status"].get("readyReplicas"), "Its pod runs.")
