job = require("job/stamp")
goal(job["spec"]["parallelism"] == 2, "Two of its pods work at the same time.")
goal(job["status"].get("succeeded") == 5, "It has succeeded five times.")
