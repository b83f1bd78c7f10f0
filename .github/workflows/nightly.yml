name: Nightly
on:
  schedule: [{cron: "17 2 * * *"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  test-full:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    # The tests compare against Debian 12's Redis 7.0, and create namespaces and mounts.
    container: {image: "golang:1.26-bookworm", options: --privileged}
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0}
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make test-full
