#!/usr/bin/env bash
# Records docs/recordings/*.svg by running the plugins in a lab: test/recordings.sh
set -euo pipefail
cd "$(dirname "$0")/.."
go build -o bin/labctl ./test/lab/labctl
go build -o bin/recordings ./test/recordings
go build -C test/krew/kubectl -o "$PWD/bin/tools/kubectl" # not in bin/, which users put on their PATH
PATH=$PWD/bin:$PWD/bin/tools:$PATH
labctl() { bin/labctl --name recordings "$@"; }
folder=bin/recorded
record() { # record NAME [FLAGS] COMMAND...
    bin/recordings -dir "$folder" -o "docs/recordings/$1.svg" "${@:2}"
}

k0s=$(labctl k0s)
rm -rf "$folder" && mkdir -p "$folder" docs/recordings
trap 'labctl down' EXIT
labctl up guide
test/cluster-file.sh recordings "$k0s" | sed 's/name: recordings/name: prod/' >"$folder/cluster.yaml"

record ha-apply 'kubectl ha apply -f cluster.yaml --yes'
(sleep 5 && labctl freeze k0s-de-fra-1 && sleep 10 && labctl thaw k0s-de-fra-1) &
record etcd-members -interrupt 26s 'kubectl ha etcd-members -f cluster.yaml --request-timeout 2s --watch'
wait
record ha-eject 'kubectl ha eject k0s-de-fra-1 -f cluster.yaml --yes' 'kubectl ha etcd-members -f cluster.yaml'
