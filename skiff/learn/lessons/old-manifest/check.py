report = require("cronjob/report")
goal(report["spec"]["schedule"] == "0 6 * * 1", "It runs when the old manifest says.")
