"""Device management: device plugins, dynamic resource allocation (DRA, KEP-4381), CPU and topology managers."""
