"""Obtains and renews certificates for Ingresses and Gateways by ACME (RFC 8555). See decision 47."""
