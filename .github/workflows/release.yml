name: Release
on:
  push: {tags: ["v*"]}
permissions: {contents: write}
jobs:
  release:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0, persist-credentials: false}
      # Use the latest patch release for its security fixes; go.mod names only the minimum.
      - uses: actions/setup-go@v6
        with: {go-version: "1.26", check-latest: true, cache: false}
      - run: make release VERSION="$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
