"""Prepares a Dockerfile and its contexts so that buildah gives the result of Docker's BuildKit."""
