#!/usr/bin/env bash
# Compares ha eject and ha join with a script that only runs the necessary commands, for one of three controllers. The script
# removes the controller in the fastest order that loses no request: drain it in HAProxy, stop k0s, remove the etcd member, remove
# it from HAProxy, reset k0s, delete the objects, and edit HAProxy's configuration. The script doesn't wait for anything, and
# verifies nothing.
#
# The ratio doesn't include draining the Node, and the steps that only exist for safety. It includes everything else, such as
# connecting, the preflight checks and the lock. REPETITIONS is the number of runs (default: 3).
source "$(dirname "$0")/bench.sh"
survivor=${hosts[0]} leaver=${hosts[2]}

# balancer: sends the commands on stdin to HAProxy's runtime API, each on a new connection.
balancer() { on haproxy 'while read -r line; do echo "$line" | socat - /var/lib/haproxy/kubectl-ha.sock; done'; }

# servers ADDRESS: prints HAProxy's servers with this address, as BACKEND/SERVER.
servers() { balancer <<<'show servers state' | awk -v at="$1" '$5 == at { print $2 "/" $4 }'; }

# use_new checks the new configuration, and installs it for HAProxy's next start.
use_new='haproxy -c -q -W -f /etc/haproxy/new && mv /etc/haproxy/new /etc/haproxy/haproxy.cfg'

eject_by_hand() {
    local all object
    all=$(servers "$address")
    for server in $all; do echo "set server $server state drain"; done | balancer
    on "$leaver" 'k0s stop && systemctl disable k0scontroller'
    on "$survivor" "k0s etcd leave --peer-address $address"
    for server in $all; do
        echo "set server $server state maint"
        echo "shutdown sessions server $server"
        echo "set server $server addr 127.0.0.1 port 1"
    done | balancer
    on "$leaver" 'k0s reset; rm -rf /etc/cni /opt/cni /etc/k0s/k0s.yaml'
    for object in api/v1/nodes apis/autopilot.k0sproject.io/v1beta2/controlnodes apis/etcd.k0sproject.io/v1beta1/etcdmembers; do
        echo "url = https://localhost:6443/$object/$leaver"
    done | on "$survivor" 'cd /var/lib/k0s/pki && curl -s -X DELETE --cacert ca.crt --cert admin.crt --key admin.key -K - >/dev/null'
    on haproxy "sed 's/ $address:.*/ 127.0.0.1:1 disabled/' /etc/haproxy/haproxy.cfg >/etc/haproxy/new && $use_new"
}

join_by_hand() {
    local backend free port
    on "$leaver" 'cat >/etc/k0s/k0s.yaml' <"$folder/k0s.yaml"
    on "$survivor" 'k0s token create --role controller --expiry 10m' | on "$leaver" 'cat >/etc/k0s/token'
    on "$leaver" 'k0s install controller --enable-worker --no-taints -c /etc/k0s/k0s.yaml --token-file /etc/k0s/token --ignore-pre-flight-checks \
        --disable-components=coredns,metrics-server,update-prober && k0s start'
    ready "$leaver"
    while read -r backend port; do
        free=$(servers 127.0.0.1 | grep -m 1 "^$backend/")
        echo "set server $free addr $address port $port"
        echo "enable health $free"
        echo "set server $free state ready"
    done <<<"$ports" | balancer
    on haproxy "cp /root/haproxy.cfg /etc/haproxy/new && $use_new"
}

# ours COMMAND ARGUMENTS...: runs a plugin. It writes the progress to steps.json, and a copy to COMMAND.json.
ours() {
    (cd "$folder" && "../kubectl-$1" -f cluster.yaml --progress=json "${@:2}" 2>steps.json) || { cat "$folder/steps.json"; return 1; }
    cp "$folder/steps.json" "$folder/$1.json"
}

# steps PATTERN: prints the total duration of the steps whose titles match.
steps() {
    sed -n 's/.*"event":"step-done".*"title":"\([^"]*\)","seconds":\([^,}]*\).*/\2 \1/p' "$folder/steps.json" |
        awk -v pattern="$1" '{ took = $1; $1 = "" } substr($0, 2) ~ pattern { sum += took } END { printf "%.2f", sum }'
}

# before COMMAND: prints how long the last run took before its first step, for connecting, the preflight checks and the lock.
before() { awk -v command="$1" -v all="$(steps .)" '$1 == command && $2 == "ours" { took = $3 } END { printf "%.2f", took - all }' "$folder/figures"; }

note() { echo "$*" >>"$folder/figures"; }

bench_up
address=$(labctl address "$leaver")
cp "$folder/cluster.yaml" "$folder/all.yaml"
ours ha_init
on "$leaver" 'cat /etc/k0s/k0s.yaml' >"$folder/k0s.yaml"
ports=$(balancer <<<'show servers state' | awk -v at="$address" '$5 == at { print $2, $19 }')
bin/kubectl-etcd_members -f "$folder/cluster.yaml" move-leader "$survivor" --yes >&2 || true # it may already be the leader
on "$leaver" 'cd / && tar -cf /root/pod-network.tar --ignore-failed-read etc/cni opt/cni etc/k0s/containerd.d var/lib/k0s/images 2>/dev/null'
pod_network() { on "$leaver" 'tar -C / -xf /root/pod-network.tar'; } # the lab's hosts have these files before they join

for _ in $(seq "${REPETITIONS:-3}"); do
    on haproxy 'cp /etc/haproxy/haproxy.cfg /root/haproxy.cfg'
    disconnect
    quiet
    note eject hand "$(seconds eject_by_hand)"
    pod_network
    disconnect
    quiet
    note join hand "$(seconds join_by_hand)"
    # After a start, k0s takes a second to respond to the first `k0s status`. ha join pays for that, and the script doesn't.
    on "$leaver" "timeout 60 sh -c 'until k0s status; do sleep 0.3; done'" >/dev/null 2>&1
    quiet
    note eject ours "$(seconds ours ha_eject "$leaver" --yes --snapshot=etcd.db)"
    note eject before "$(before eject)"
    note eject drain "$(steps '^Drain the Node')"
    note eject safety "$(steps '^(Check that|Take an etcd|Wait for new|Verify)')"
    pod_network
    cp "$folder/all.yaml" "$folder/cluster.yaml"
    quiet
    note join ours "$(seconds ours ha_join)"
    note join before "$(before join)"
    note join drain 0
    note join safety "$(steps '^(Send connections|Verify)')"
done
sort -k 1,2 -k 3n "$folder/figures" | awk '
    { all[$1, $2, ++n[$1, $2]] = $3 }
    function median(what, of) { return all[what, of, int((n[what, of] + 1) / 2)] }
    END {
        split("eject join", commands, " ")
        for (i = 1; i <= 2; i++) {
            c = commands[i]
            rest = median(c, "ours") - median(c, "drain") - median(c, "safety")
            ratio = rest / median(c, "hand")
            printf "%s: script %.1f s; ha-%s %.1f s, including %.1f s to drain the Node and %.1f s for safety (%s). The rest, with %.1f s before the first step (connections, preflight, lock), takes %.2f times as long as the script\n",
                c, median(c, "hand"), c, median(c, "ours"), median(c, "drain"), median(c, "safety"),
                c == "eject" ? "snapshot, newest connections, verification" : "health checks, verification",
                median(c, "before"), ratio
            if (ratio > 1.3) slow = 1
        }
        printf "medians of %d\n", n["eject", "hand"]
        exit slow
    }'
