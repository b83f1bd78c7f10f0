name: CI
on:
  push: {branches: [main]}
  pull_request:
permissions: {contents: read}
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      # The tests compare against Debian 12's Redis 7.0, and create namespaces and mounts.
      image: golang:1.26-bookworm
      options: --privileged
      # The workspace is not owned by the container's user.
      env: {GIT_CONFIG_COUNT: 1, GIT_CONFIG_KEY_0: safe.directory, GIT_CONFIG_VALUE_0: "*"}
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0, persist-credentials: false}
      - run: make ci
