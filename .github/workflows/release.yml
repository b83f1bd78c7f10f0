name: Release
on:
  push: {tags: ["v*"]}
permissions: {contents: write}
jobs:
  packages:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0}
      - uses: actions/setup-go@v5
        with: {go-version-file: go.mod}
      - run: make packages VERSION="$GITHUB_REF_NAME"
      - run: gh release create "$GITHUB_REF_NAME" --draft bin/*.deb bin/*.rpm bin/*.apk bin/SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
