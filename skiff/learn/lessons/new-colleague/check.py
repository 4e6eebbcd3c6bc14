request = require("certificatesigningrequest/learn-anna")
goal(request["status"].get("certificate"), "It is approved, and the cluster has signed a certificate.")
goal(cluster.is_allowed("anna", "list", "pods"), "Anna may look at pods here.")
goal(not cluster.is_allowed("anna", "get", "secrets"), "She may not read Secrets.")
