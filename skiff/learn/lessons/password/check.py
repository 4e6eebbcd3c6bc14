secret = require("secret/login")
goal(secret and secret["data"].get("password") == "c3dvcmRmaXNo", "The Secret `login` has the password `swordfish`.")
spec = require("deployment/db")["spec"]["template"]["spec"]
goal("'secretName': 'login'" in str(spec.get("volumes")), "The pods of `db` have it as a volume.")
goal("'mountPath': '/login" in str(spec["containers"]), "It is mounted at `/login`.")
