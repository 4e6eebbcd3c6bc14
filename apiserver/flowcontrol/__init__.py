"""API Priority and Fairness (APF): queues or rejects requests when the server is at its concurrency limit."""
