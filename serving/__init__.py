"""The HTTPS server that all components share: client certificates, upgrades, health, metrics, delegated auth."""

from component_base.lazy import by_parts

by_parts("uvicorn")  # its command line and supervisors would take 1.7 MB in each service
