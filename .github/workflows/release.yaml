# Publishes a release for each version tag, after the tests have passed: the files in .goreleaser.yaml, the syncer's signed image,
# and a pull request to krew's index for each plugin. Submit the first version of each plugin to that index by hand.
name: release
on:
  push:
    tags: ["v*.*.*"]
permissions:
  contents: write # to create the release
  id-token: write # to sign with cosign
  packages: write # to push the syncer's image
jobs:
  test:
    uses: ./.github/workflows/test.yaml
  release:
    needs: test
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0}
      - uses: actions/setup-go@v5
        with: {go-version-file: go.mod}
      - uses: sigstore/cosign-installer@v3
      - name: Release
        # v2.15.0 and v2.15.1 change checksums.txt after signing it.
        run: go run github.com/goreleaser/goreleaser/v2@v2.16.0 release --clean
        env:
          GITHUB_TOKEN: ${{ secrets.GITHUB_TOKEN }}
      - name: Push and sign the syncer's image
        run: |
          image=ghcr.io/kubectl-ha/ha-syncer
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GITHUB_TOKEN" # for skopeo and cosign
          skopeo copy --all --digestfile bin/digest oci-archive:bin/ha-syncer.tar "docker://$image:$GITHUB_REF_NAME"
          cosign sign --yes "$image@$(cat bin/digest)"
        env:
          GITHUB_TOKEN: ${{ secrets.GITHUB_TOKEN }}
  krew:
    needs: release
    runs-on: ubuntu-latest
    permissions:
      contents: read # the bot only reads the templates
    steps:
      - uses: actions/checkout@v4
      - uses: rajatjindal/krew-release-bot@v0.0.50
        with: {krew_template_file: krew/ha-init.yaml}
      - uses: rajatjindal/krew-release-bot@v0.0.50
        with: {krew_template_file: krew/ha-join.yaml}
      - uses: rajatjindal/krew-release-bot@v0.0.50
        with: {krew_template_file: krew/ha-eject.yaml}
      - uses: rajatjindal/krew-release-bot@v0.0.50
        with: {krew_template_file: krew/ha-update.yaml}
      - uses: rajatjindal/krew-release-bot@v0.0.50
        with: {krew_template_file: krew/ha-status.yaml}
      - uses: rajatjindal/krew-release-bot@v0.0.50
        with: {krew_template_file: krew/ha-backup.yaml}
      - uses: rajatjindal/krew-release-bot@v0.0.50
        with: {krew_template_file: krew/ha-recover.yaml}
      - uses: rajatjindal/krew-release-bot@v0.0.50
        with: {krew_template_file: krew/etcd-members.yaml}
