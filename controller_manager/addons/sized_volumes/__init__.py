"""The control plane's part of the StorageClass `sized`: what CSI sidecars and the snapshot controller do upstream."""
