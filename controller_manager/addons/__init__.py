"""The controllers of skiff's bundled add-ons, which upstream's kube-controller-manager does not have."""
