"""Finds the applications' entries for the cluster's list of problems, and reads that list."""
