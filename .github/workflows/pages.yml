# Publishes the site of scripts/site.py on request. In the repository's settings, the source of Pages must be "GitHub Actions".
name: Publish the manual and the course

on: workflow_dispatch

permissions:
  contents: read

concurrency: pages

jobs:
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --target wasm32-unknown-unknown
      - uses: mamba-org/setup-micromamba@v2
      - run: micromamba create -y -q -p "$RUNNER_TEMP/tools" -c conda-forge mdbook=0.5 lychee=0.23
      - run: PATH=$PATH:$RUNNER_TEMP/tools/bin scripts/site.py --source "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_SHA"
      - uses: actions/upload-pages-artifact@v4
        with:
          path: target/site

  publish:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@v4
