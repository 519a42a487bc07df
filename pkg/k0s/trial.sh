# Runs etcd and an API server with the data in $staged, until standard input is closed or $seconds have passed. The
# arguments are more flags for the API server.
echo 1000 >/proc/self/oom_score_adj # if memory runs out, the real control plane survives
crt=$staged/data/pki/trial.crt key=$staged/data/pki/trial.key
encryption=$staged/data/pki/encryption.yaml
[ ! -s "$encryption" ] || set -- "$@" --encryption-provider-config="$encryption"
exec 3<&0 # a background command would otherwise read from /dev/null
timeout "$seconds" cat <&3 >/dev/null 2>&1 9>&- &
reader=$! programs=

# start PROGRAM FLAG... runs one of k0s's components in the background.
start() {
	program=$1 && shift
	GOMEMLIMIT=$memory nice "$bin/$program" "$@" </dev/null >"$staged/$program.log" 2>&1 3<&- &
	programs="$programs $program:$!" pids="$pids $!"
}

# tick waits for a moment. It exits if the trial is over, or if a component has ended.
tick() {
	kill -0 "$reader" 2>/dev/null || exit 0
	for program in $programs; do
		kill -0 "${program#*:}" 2>/dev/null && continue
		log=$staged/${program%:*}.log
		cause=$(grep -m 1 -E '^panic|"level":"(fatal|panic)"' "$log" || tail -n 1 "$log")
		printf '%s has ended: %s\n' "${program%:*}" "${cause%%,\"stacktrace*}" >&2
		exit 1
	done
	sleep 0.2 2>/dev/null || sleep 1
}

start etcd --data-dir "$staged/data/etcd" --quota-backend-bytes -1 \
	--listen-client-urls "$clients" --advertise-client-urls "$clients" --listen-peer-urls "$peers" \
	--client-cert-auth --trusted-ca-file "$crt" --cert-file "$crt" --key-file "$key" \
	--peer-client-cert-auth --peer-trusted-ca-file "$crt" --peer-cert-file "$crt" --peer-key-file "$key"
until grep -qs 'ready to serve client requests' "$staged/etcd.log"; do tick; done

start kube-apiserver --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --endpoint-reconciler-type none \
	--etcd-servers "$clients" --etcd-cafile "$crt" --etcd-certfile "$crt" --etcd-keyfile "$key" \
	--tls-cert-file "$crt" --tls-private-key-file "$key" --client-ca-file "$crt" --cert-dir "$staged/tmp" \
	--service-account-issuer https://trial.invalid --service-account-key-file "$key" \
	--service-account-signing-key-file "$key" --anonymous-auth=false --authorization-mode AlwaysDeny \
	--egress-selector-config-file "$staged/data/pki/egress.yaml" --watch-cache=false "$@"
while :; do tick; done
