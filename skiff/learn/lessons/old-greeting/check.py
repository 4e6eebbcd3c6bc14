goal(require("configmap/settings")["data"]["GREETING"] == "good evening", "The setting is `good evening`.")
goal(
    cluster.read_subresource("service/greeter:80", "proxy/") == "good evening\n", "The page of `greeter` says so, too."
)
