"""The host: preflight checks, directories, mounts, addresses and the systemd unit."""
