import base64

from cryptography import x509

request = require("certificatesigningrequest/learn-anna")
goal(request["status"].get("certificate"), "It is approved, and the cluster has signed a certificate.")
certificate = x509.load_pem_x509_certificate(base64.b64decode(request["status"]["certificate"]))
users = [name.value for name in certificate.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)]
goal(users == ["anna"], "The certificate authenticates the user `anna`.")
goal({"list pods", "list services", "list deployments.apps"} <= permissions("anna"), "Anna may view this namespace.")
verbs = {permission.split()[0] for permission in permissions("anna")}
is_read_only = verbs <= {"get", "list", "watch"} and not cluster.is_allowed("anna", "get", "secrets")
goal(is_read_only, "She may neither change anything nor read Secrets.")
goal(not permissions("anna", "default"), "She has no permissions in other namespaces.")
goal(not permissions("learn-nobody"), "Other users have gained nothing.")
