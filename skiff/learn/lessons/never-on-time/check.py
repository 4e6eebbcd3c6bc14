spec = require("cronjob/backup")["spec"]
goal(spec["schedule"].split() == ["30", "2", "*", "*", "*"], "Its time is half past two, every night.")
goal(not spec.get("suspend"), "It is not suspended.")
