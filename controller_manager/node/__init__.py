"""The node controllers: pod CIDR allocation, node health monitoring and pod eviction."""
