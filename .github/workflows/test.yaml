# Checks every pull request and every release. The runs on main fill Go's cache, which all pull requests can use.
name: test
on:
  pull_request:
  push:
    branches: [main]
  workflow_call: # called by release.yaml
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: {go-version-file: go.mod}
      - run: make lint
      - name: Download k0s
        if: ${{ !cancelled() }}
        run: go run ./test/lab/labctl k0s | grep -v stand-in # fails if only the stand-in is available
      - run: make test
        if: ${{ !cancelled() }}
      - run: make race standin e2e E2E_PACKAGES=./test/e2e E2E_FLAGS="-run '^Test(Syncer|Recover)\b'"
        if: ${{ !cancelled() }}
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        if: failure()
        with:
          name: logs
          path: |
            bin/test-logs
            bin/e2e-logs
  # Builds a release for all platforms, and installs each of them with krew.
  snapshot:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {fetch-depth: 0}
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: {go-version: stable} # like release.yaml
      - run: make release RELEASE_FLAGS='--snapshot --skip=sign'
      - run: make krew KREW_ARCHIVES=dist
