# The content of a release. `make release-snapshot` also reads this file, and builds the same archives without goreleaser.
version: 2
project_name: kubectl-ha
dist: dist

before:
  hooks:
    - make syncer-files TAG={{ .Tag }} # first, because the plugins contain their checksums

snapshot:
  version_template: "{{ .Version }}-snapshot"

builds:
  - id: kubectl-ha
    main: ./cmd/kubectl-ha
    binary: kubectl-ha
    env: [CGO_ENABLED=0]
    goos: [linux, darwin, windows]
    goarch: [amd64, arm64]
    flags:
      - -trimpath
      - -buildvcs=true # --version prints the version that the go command stores
      - -tags=grpcnotrace # nothing shows gRPC's traces, and this keeps the archives below 20 MB
      - -gcflags=github.com/kubectl-ha/...=-l # inlining our own code adds 0.8 MB, and that code mostly waits for hosts
    ldflags:
      - -s -w
      - -X github.com/kubectl-ha/kubectl-ha/plugins/internal/syncerinstall.release={{ mustReadFile "bin/syncer-files" }}
    mod_timestamp: "{{ .CommitTimestamp }}"

# One archive per platform with all plugins, which all krew manifests use (krew/*.yaml).
archives:
  - id: kubectl-ha
    ids: [kubectl-ha]
    name_template: kubectl-ha_{{ .Os }}_{{ .Arch }}
    formats: [tar.gz]
    format_overrides:
      - {goos: windows, formats: [zip]}
    # So that the archives don't depend on who builds them, and when.
    builds_info: {owner: root, group: root, mode: 0o755, mtime: "{{ .CommitDate }}"}
    files:
      - {src: LICENSE, info: &root {owner: root, group: root, mtime: "{{ .CommitDate }}"}}
      - {src: completion/kubectl_complete-*, dst: ., strip_parent: true, info: *root}

checksum:
  name_template: checksums.txt
  algorithm: sha256
  extra_files: &syncer
    - glob: bin/ha-syncer.tar
    - glob: bin/ha-lb-helper-*

# The modules that each executable contains. The hook builds the syncer and its helper, so they aren't artifacts here, and
# need their paths. The command runs in dist.
sboms:
  - &sbom
    artifacts: binary
    documents: ["{{ .Binary }}_{{ .Os }}_{{ .Arch }}.cdx.json"]
    cmd: go
    args: [run, github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.9.0, bin, -json, -output, $document, $artifact]
  - <<: *sbom
    id: ha-syncer-amd64
    artifacts: any
    documents: [ha-syncer_linux_amd64.cdx.json]
    env: [artifact=../bin/image/ha-syncer-amd64]
  - <<: *sbom
    id: ha-syncer-arm64
    artifacts: any
    documents: [ha-syncer_linux_arm64.cdx.json]
    env: [artifact=../bin/image/ha-syncer-arm64]
  - <<: *sbom
    id: ha-lb-helper-amd64
    artifacts: any
    documents: [ha-lb-helper_linux_amd64.cdx.json]
    env: [artifact=../bin/ha-lb-helper-amd64]
  - <<: *sbom
    id: ha-lb-helper-arm64
    artifacts: any
    documents: [ha-lb-helper_linux_arm64.cdx.json]
    env: [artifact=../bin/ha-lb-helper-arm64]

# The release workflow signs the checksums with its own identity, so there's no key to lose.
signs:
  - artifacts: checksum
    signature: "${artifact}.sigstore.json"
    cmd: cosign
    args: [sign-blob, "--bundle=${signature}", "${artifact}", --yes]

changelog:
  disable: true # we write CHANGELOG.md by hand

release:
  extra_files: *syncer
  github: {owner: kubectl-ha, name: kubectl-ha}
  header: | # otherwise, the release's page has no text
    See [what has changed](https://github.com/kubectl-ha/kubectl-ha/blob/{{ .Tag }}/CHANGELOG.md), and
    [how to install and verify it](https://github.com/kubectl-ha/kubectl-ha/blob/{{ .Tag }}/docs/getting-started.md#install).
  prerelease: auto
  draft: true # the workflow publishes it after it has pushed the image
  replace_existing_draft: true # so that a workflow that has failed can run again
