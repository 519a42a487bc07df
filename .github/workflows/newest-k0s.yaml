# Runs the end-to-end tests with the newest stable k0s every week. All other runs use the one in test/lab/k0sbin/release.
name: newest k0s
on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  e2e:
    runs-on: ubuntu-latest
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {persist-credentials: false}
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with: {go-version-file: go.mod}
      - name: Download k0s
        working-directory: ${{ runner.temp }}
        run: |
          version=$(curl -fsSL https://docs.k0sproject.io/stable.txt)
          file=k0s-$version-amd64
          gh release download "$version" --repo k0sproject/k0s --pattern "$file" --pattern sha256sums.txt
          sha256sum -c --ignore-missing sha256sums.txt
          chmod +x "$file"
          echo "K0S_BINARY=$PWD/$file" >>"$GITHUB_ENV"
          echo "k0s $version" >>"$GITHUB_STEP_SUMMARY"
        env:
          GITHUB_TOKEN: ${{ secrets.GITHUB_TOKEN }}
      - run: make e2e
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        if: failure()
        with: {name: logs, path: bin/e2e-logs}
