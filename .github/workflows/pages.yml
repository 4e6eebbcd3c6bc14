# Publishes the documentation. One-time setup: Settings, Pages, Source: GitHub Actions.
name: pages
on:
  push: {branches: [main]}
permissions: {contents: read}
concurrency: {group: pages}
jobs:
  build:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - run: make docs
      - uses: actions/upload-pages-artifact@fc324d3547104276b827a68afc52ff2a11cc49c9 # v5.0.0
        with: {path: build/site}
  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions: {pages: write, id-token: write}
    environment: {name: github-pages, url: "${{ steps.site.outputs.page_url }}"}
    steps:
      - id: site
        uses: actions/deploy-pages@cd2ce8fcbc39b97be8ca5fce6e763baed58fa128 # v5.0.0
