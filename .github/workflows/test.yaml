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
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5 # also caches modules and compiled packages
        with: {go-version-file: go.mod}
      - run: make lint
      - name: Download k0s
        if: ${{ !cancelled() }}
        run: go run ./test/lab/labctl k0s | grep -v stand-in # fails if only the stand-in is available
      - run: make test
        if: ${{ !cancelled() }}
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs
          path: |
            bin/test-logs
            bin/e2e-logs
