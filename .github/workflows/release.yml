# `git tag v0.1.0 && git push origin v0.1.0` publishes: packages on PyPI, the image on ghcr.io, files and notes on GitHub.
# One-time setup: add this workflow and its environment `pypi` as a trusted publisher of `skiff-cluster` on PyPI. No secrets
# are needed. After the first release, check under Packages on GitHub that the image is public.
name: release
on:
  push: {tags: ["v*"]}
permissions: {contents: read}
env:
  REPOSITORY: ${{ github.repository }}
jobs:
  packages:
    runs-on: ubuntu-24.04
    strategy:
      matrix: {python: ["3.11", "3.12", "3.13", "3.14"]}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - id: python
        uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
        with: {python-version: "${{ matrix.python }}"}
      - run: make release-packages VERSION="${GITHUB_REF_NAME#v}"
        env: {SKIFF_PYTHON: "${{ steps.python.outputs.python-path }}"}
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        # Version-independent artifacts come from the first Python.
        with: {name: "packages-${{ matrix.python }}", path: "dist/${{ matrix.python == '3.11' && '*' || '*-cp*' }}"}
  files:
    needs: packages
    runs-on: ubuntu-24.04
    permissions: {contents: write, packages: write}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: {pattern: packages-*, path: dist, merge-multiple: true}
      - run: sudo apt-get update -q && sudo apt-get install -y -q buildah qemu-user-static
      - run: |
          "$CONDA/bin/conda" create -qy -p "$RUNNER_TEMP/micromamba" --override-channels -c conda-forge micromamba
          sudo ln -s "$RUNNER_TEMP/micromamba/bin/micromamba" /usr/local/bin/
      - run: sudo --preserve-env=REPOSITORY make release-system-packages release-images release-artifacts VERSION="${GITHUB_REF_NAME#v}"
      - run: sudo buildah login -u "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$TOKEN"
        env: {TOKEN: "${{ github.token }}"}
      - run: sudo --preserve-env=REPOSITORY make publish-image VERSION="${GITHUB_REF_NAME#v}"
      - run: gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --title "skiff ${GITHUB_REF_NAME#v}" --notes-file dist/NOTES.md
        env: {GH_TOKEN: "${{ github.token }}"}
  pypi:
    needs: files
    runs-on: ubuntu-24.04
    environment: pypi
    permissions: {id-token: write}
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: {pattern: packages-*, path: dist, merge-multiple: true}
      - uses: pypa/gh-action-pypi-publish@dc37677b2e1c63e2034f94d8a5b11f265b73ba33 # v1.14.2
