# describe prints what `k0s backup` leaves out: the cluster's name, the versions, whether the configuration is dynamic,
# and the files that k0s.yaml names. It needs $K0S, $DATA_DIR and $CLUSTER.
describe() {
	printf 'cluster %s\n' "$CLUSTER"
	echo "k0s $("$K0S" status | sed -n 's/^Version: //p')" # the binary may have been replaced since k0s started
	echo "etcd $("$DATA_DIR/bin/etcd" --version | sed -n 's/^etcd Version: //p')"
	! grep -qsE -- '--enable-dynamic-config(=true)?([^=]|$)' /etc/systemd/system/k0scontroller.service \
		/etc/init.d/k0scontroller || echo dynamic-config
	seen=
	named_files </etc/k0s/k0s.yaml | describe_files
}

# named_files prints the paths that follow a flag which takes a file, such as encryption-provider-config.
named_files() {
	grep -v '^ *#' | grep -oE "[[:alnum:]_-]*(file|config|key|cert|certificate|authority)[\"']?[:=] *[\"']?/[^]\"',}#]+" |
		grep -v '^[^/]*log[-_]file' | sed -e 's,^[^/]*,,' -e 's/[[:space:]]*$//'
}

# references prints the paths in a configuration file, such as the certificates in a webhook's kubeconfig.
references() { grep -oE "[[:alnum:]_]\"?: *[\"']?/[[:alnum:]_./-]+[\"']?[ ,}]*$" | grep -oE '/[[:alnum:]_./-]+'; }

# describe_files prints a line for each file in its input, and for the files that those refer to.
describe_files() {
	while IFS= read -r file; do
		case $file in /dev/* | /proc/* | /sys/* | /run/k0s/* | */pki/rotation/*) continue ;; esac
		case $seen in *"|$file|"*) continue ;; esac
		seen="$seen|$file|"
		(
			open_file "$file" && [ "$(stat -L -c %s "$opened")" -le 1048576 ] || exit 0
			printf 'file %s %s %s\n' "$(stat -L -c '%a %U %G' "$opened")" "$(base64 <&3 | tr -d '\n')" "$file"
			references <"$opened" | describe_files
		) || :
	done
}
