"""Restores host directories and images, and extracts single files from a backup."""
