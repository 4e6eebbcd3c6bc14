"""The steps of the lifecycle commands: up, join, down, delete and upgrade."""
