# Publishes a release for each version tag, after the tests have passed: the syncer's signed image, then the files in
# .goreleaser.yaml, then the krew manifests. If a job fails, you can run it again.
name: release
on:
  push:
    tags: ["v*.*.*"]
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/test.yaml
  journey:
    runs-on: ubuntu-latest
    timeout-minutes: 75
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {persist-credentials: false}
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: {go-version: stable, cache: false}
      - run: make journey
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        if: failure()
        with: {name: journey-logs, path: bin/journey-logs}
  release:
    needs: [test, journey]
    runs-on: ubuntu-latest
    permissions:
      contents: write # to create the release
      id-token: write # to sign with cosign
      packages: write # to push the syncer's image
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {fetch-depth: 0, persist-credentials: false}
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: {go-version: stable, cache: false} # with the latest fixes, and with nothing that other runs have built
      - uses: sigstore/cosign-installer@6f9f17788090df1f26f669e9d70d6ae9567deba6 # v4.1.2
      - name: Create a draft of the release
        run: make release
        env:
          GITHUB_TOKEN: ${{ secrets.GITHUB_TOKEN }}
          GORELEASER_CURRENT_TAG: ${{ github.ref_name }} # the commit may also have the tag of a pre-release
      - name: Push and sign the syncer's image
        run: |
          image=ghcr.io/kubectl-ha/ha-syncer
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GITHUB_TOKEN" # for skopeo and cosign
          skopeo copy --all --digestfile bin/digest oci-archive:bin/ha-syncer.tar "docker://$image:$GITHUB_REF_NAME"
          cosign sign --yes "$image@$(cat bin/digest)"
        env:
          GITHUB_TOKEN: ${{ secrets.GITHUB_TOKEN }}
      - name: Publish the release
        run: gh release edit "$GITHUB_REF_NAME" --draft=false
        env:
          GITHUB_TOKEN: ${{ secrets.GITHUB_TOKEN }}
  # This repository is a krew index. krew only reads plugins/*.yaml on the default branch.
  index:
    needs: release
    runs-on: ubuntu-latest
    concurrency: index
    permissions:
      contents: write # to push the manifests
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {persist-credentials: false}
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {ref: main, path: index}
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: {go-version-file: go.mod, cache: false}
      - name: Download the archives
        run: gh release download "$GITHUB_REF_NAME" --dir dist --pattern '*.tar.gz' --pattern '*.zip'
        env:
          GITHUB_TOKEN: ${{ secrets.GITHUB_TOKEN }}
      - run: go run ./test/krew/index -tag "$GITHUB_REF_NAME" -archives dist -index index
      - name: Push the manifests
        working-directory: index
        run: |
          git config user.name 'github-actions[bot]'
          git config user.email '41898282+github-actions[bot]@users.noreply.github.com'
          git add plugins
          if ! git diff --cached --quiet; then
            git commit -m "Add $GITHUB_REF_NAME to the krew index"
            git push
          fi
  # The bot fails for a pre-release, and for a plugin that krew's central index doesn't have yet (see krew/README.md).
  central-index:
    needs: release
    if: ${{ vars.KREW_CENTRAL_INDEX == 'true' && !contains(github.ref_name, '-') }}
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {persist-credentials: false}
      - uses: rajatjindal/krew-release-bot@c970b8a8f6dbc2f2285a26e3ae160903b87002c3 # v0.0.51
