ready = require("deployment/shop")["status"].get("readyReplicas", 0)
goal(ready == 2, "Both pods of `shop` are ready.", f"Now it is {ready}.")
