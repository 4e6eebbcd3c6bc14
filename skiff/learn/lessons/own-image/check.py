pod = require("pod/own")
goal(pod and pod["spec"]["containers"][0]["image"] == "skiff.local/own:1", "There is a pod `own` with your image.")
goal("my own page" in cluster.read_subresource("pod/own:8080", "proxy/"), "Its page says `my own page`.")
