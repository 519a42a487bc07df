#!/usr/bin/env bash
# Creates a highly available control plane on this machine, with the lab's hosts and kubectl ha apply:
#   test/demo.sh up      create it; if it exists, this changes nothing
#   test/demo.sh down    remove it
set -euo pipefail
cd "$(dirname "$0")/.."
go build -o bin/labctl ./test/lab/labctl
labctl() { bin/labctl --name demo "$@"; }
folder=bin/demo

case "${1:-}" in
up)
    k0s=$(labctl k0s)
    labctl status >/dev/null 2>&1 || labctl up guide
    mkdir -p "$folder"
    test/cluster-file.sh demo "$k0s" >"$folder/cluster.yaml"
    bin/kubectl-ha apply -f "$folder/cluster.yaml" --write-kubeconfig "$folder/kubeconfig" --yes
    cat <<TEXT

Try the other commands:
  export PATH="$PWD/bin:\$PATH"
  kubectl ha status -f $folder/cluster.yaml
  kubectl ha apply -f $folder/cluster.yaml    # after editing the file
  kubectl ha eject k0s-de-fra-1 -f $folder/cluster.yaml
  labctl reset k0s-de-fra-1    # a new machine: ha eject has also deleted the lab's pod network
  kubectl ha join root@$(labctl address k0s-de-fra-1) -f $folder/cluster.yaml
HAProxy's statistics are at http://$(labctl address haproxy):9000.
TEXT
    ;;
down)
    labctl down
    rm -rf "$folder"
    ;;
*)
    echo "usage: $0 up|down" >&2
    exit 2
    ;;
esac
