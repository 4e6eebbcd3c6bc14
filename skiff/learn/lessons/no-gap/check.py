spec = require("deployment/web")["spec"]
goal(spec["strategy"]["type"] == "RollingUpdate", "New pods start before the old ones end.")
none = (0, *(f"{share}%" for share in range(34)))  # shares are rounded down
goal(spec["strategy"]["rollingUpdate"]["maxUnavailable"] in none, "None of the three may be missing.")
