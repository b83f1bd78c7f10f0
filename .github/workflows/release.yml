name: Release
on:
  push: {tags: ["v*"]}
permissions: {}
jobs:
  release:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    permissions: {contents: write, packages: write, id-token: write, attestations: write}
    env:
      SOURCE_URL: ${{ github.server_url }}/${{ github.repository }}
    steps:
      # The upgrade test builds the previous release from the history.
      - uses: actions/checkout@v5
        with: {fetch-depth: 0, persist-credentials: false}
      # Use the latest patch release for its security fixes; go.mod names only the minimum.
      - uses: actions/setup-go@v6
        with: {go-version: "1.26", check-latest: true, cache: false}
      - uses: sigstore/cosign-installer@v4.0.0
      - name: Derive the registry from the repository's owner
        run: echo "REGISTRY=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" >>"$GITHUB_ENV" # must be lower case
      - name: Check that the tag matches CHANGELOG.md
        run: test "$GITHUB_REF_NAME" = "$(deploy/packages/version.sh)"
      - run: make test-full PART=upgrade
      - run: make dist

      - name: Push the image and the chart
        id: push
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          deploy/packages/push.sh dist "$REGISTRY" >>"$GITHUB_OUTPUT"
        env:
          TOKEN: ${{ github.token }}
      - name: Sign
        run: |
          cosign sign-blob --yes --bundle dist/SHA256SUMS.sigstore.json dist/SHA256SUMS
          cosign sign --yes "$REGISTRY/holdfast@$IMAGE" "$REGISTRY/charts/holdfast@$CHART"
        env:
          IMAGE: ${{ steps.push.outputs.image }}
          CHART: ${{ steps.push.outputs.chart }}
      - uses: actions/attest-build-provenance@v3
        with:
          subject-checksums: dist/SHA256SUMS
      - uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ env.REGISTRY }}/holdfast
          subject-digest: ${{ steps.push.outputs.image }}
      - uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ env.REGISTRY }}/charts/holdfast
          subject-digest: ${{ steps.push.outputs.chart }}

      - name: Publish the release
        run: |
          awk '/^## / {n++; next} n == 1' CHANGELOG.md |
            gh release create "$GITHUB_REF_NAME" --verify-tag --title "$GITHUB_REF_NAME" \
              --prerelease="$PRERELEASE" --notes-file - dist/*
        env:
          GH_TOKEN: ${{ github.token }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}
