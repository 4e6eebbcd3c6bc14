goal(require("deployment/mailer")["status"].get("readyReplicas"), "The pod of `mailer` runs.")
