name: Nightly
on:
  schedule: [{cron: "17 2 * * *"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  parts:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - id: list
        run: echo "parts=$(make parts | jq --raw-input --compact-output 'split(" ")')" >>"$GITHUB_OUTPUT"
  test-full:
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.parts) }}
        exclude: [{part: kubernetes}] # needs Docker, so it has its own job
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      # The tests compare against Debian 12's Redis 7.0, and create namespaces and mounts.
      image: golang:1.26-bookworm
      options: --privileged
      # The workspace is not owned by the container's user.
      env: {GIT_CONFIG_COUNT: 1, GIT_CONFIG_KEY_0: safe.directory, GIT_CONFIG_VALUE_0: "*"}
    steps:
      # The upgrade test builds the previous release from the history.
      - uses: actions/checkout@v5
        with: {fetch-depth: 0, persist-credentials: false}
      - run: make test-full PART=${{ matrix.part }}
  bench-latency:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container: # as for test-full
      image: golang:1.26-bookworm
      options: --privileged
      env: {GIT_CONFIG_COUNT: 1, GIT_CONFIG_KEY_0: safe.directory, GIT_CONFIG_VALUE_0: "*"}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: make bench-latency
  kubernetes:
    runs-on: ubuntu-latest # provides kind and kubectl
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-go@v6
        with: {go-version: "1.26", check-latest: true}
      - run: kind create cluster --name holdfast --wait 5m
      - run: sudo env "PATH=$PATH" HOLDFAST_KIND=holdfast make test-full PART=kubernetes
  vuln:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-go@v6
        with: {go-version: "1.26", check-latest: true}
      - run: make vuln
