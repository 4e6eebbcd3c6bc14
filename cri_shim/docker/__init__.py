"""The backend that uses the Docker Engine API and Docker's images. `open_docker` builds it."""
