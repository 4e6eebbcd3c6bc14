apiVersion: v2
name: application
description: One pod with a volume and a node port. The wiki is a release of it; for the others, it only renders manifests.
version: 1.0.0
