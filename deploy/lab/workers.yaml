# One control-plane node with workers. This is the default lab, so you find its services in the clone's compose.yaml.
name: skiff-lab
include: [../../compose.yaml]
