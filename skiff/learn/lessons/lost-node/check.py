pod = require("pod/db-0")
goal(pod and pod["spec"].get("nodeName") != "learn-lost", "The pod `db-0` is on another node.")
goal(require("statefulset/db")["status"].get("readyReplicas"), "The database runs.")
