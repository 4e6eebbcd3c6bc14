pod = require("pod/calm")
goal(pod["spec"].get("ephemeralContainers"), "The pod `calm` has got one more container.")
goal(pod["status"]["containerStatuses"][0]["restartCount"] == 0, "Its container was not restarted.")
