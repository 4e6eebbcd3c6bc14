"""Development tools. They are not part of the wheel.

- `api_data`: generates the API schemas from upstream's sources.
- `bench`: benchmarks.
- `compare`: differential tests against upstream.
- `gate`: runs the test suites.
- `lab`: multi-node clusters in containers or network namespaces.
"""
