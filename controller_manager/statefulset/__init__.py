"""StatefulSets: pods with stable ordinals, names and PVCs, managed in order."""
