"""skiff's tests; CONTRIBUTING.md describes the directories."""
