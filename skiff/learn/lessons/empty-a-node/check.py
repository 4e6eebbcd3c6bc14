budget = require("poddisruptionbudget/web")
goal(budget["status"]["desiredHealthy"] >= 2, "At least two pods have to stay.")
goal(budget["status"]["disruptionsAllowed"] >= 1, "One pod may go.")
