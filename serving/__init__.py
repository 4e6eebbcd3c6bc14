"""The HTTPS server that all components share: client certificates, upgrades, health, metrics, delegated auth."""

from component_base.lazy import defer_package_init

defer_package_init("uvicorn")  # its command line and supervisors would take 1.7 MB in each service
