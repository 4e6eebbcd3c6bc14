import base64
from datetime import UTC, datetime

from cryptography import x509

secret = require("secret/shop-tls")
certificate = x509.load_pem_x509_certificate(base64.b64decode(secret["data"]["tls.crt"]))
names = f"{certificate.subject} {certificate.extensions}"
goal("shop.example.com" in names, "Its certificate is for `shop.example.com`.")
goal(certificate.not_valid_after_utc > datetime.now(UTC), "It has not expired.")
