#!/bin/sh
# Backs up this controller. `kubectl ha backup schedule` has installed this script, and a systemd timer runs it. To run it now, use
# `systemctl start kubectl-ha-backup`. It needs coreutils or busybox.
set -eu
umask 077
. /etc/k0s/kubectl-ha.schedule
folder=/var/lib/kubectl-ha/backups
host=$(uname -n | tr '[:upper:]' '[:lower:]')
now=$(date -u +%Y-%m-%dT%H:%M:%SZ)

# FUNCTIONS

# Annotates this controller's EtcdMember, which `kubectl ha status` and the syncer read.
annotate() { "$K0S" kubectl --data-dir "$DATA_DIR" annotate etcdmember "$host" --overwrite "$@" >/dev/null; }

# If there's no backup, the cluster still has to know that there should be one.
finish() {
	[ $? = 0 ] || annotate "kubectl-ha.io/backup-interval=$EVERY" || :
	discard "$folder/.part-"
}
trap finish EXIT
trap 'exit 1' HUP INT TERM

mkdir -p "$folder"
chmod 700 "${folder%/*}" "$folder"
scratch "$folder/.part-"

# After a reboot, k0s may still be starting.
tries=30
until "$K0S" status >/dev/null 2>&1; do
	tries=$((tries - 1))
	[ $tries -gt 0 ] || fail "k0s isn't running: start it with \`k0s start\`"
	sleep "${PAUSE:-10}"
done

# There has to be space for the archive and a snapshot of etcd's database. Another gigabyte stays free, because etcd needs it.
needed=$(cd "$DATA_DIR" && du -sk etcd/member/snap/db pki manifests images 2>/dev/null |
	awk 'NR == 1 { n = $1 } { n += $1 } END { print n + 1048576 }')
free=$(df -Pk "$folder" | awk 'NR == 2 { print $4 }')
[ "$free" -ge "$needed" ] || fail "not enough free disk space in $folder: $((free / 1024)) MB of $((needed / 1024)) MB"

new=$part/backup.tar.gz
# k0s's archive follows one with the description. That one loses its end, so that readers continue.
describe >"$part/kubectl-ha.txt"
TAR_OPTIONS=--format=ustar tar -C "$part" -cf "$part/start.tar" kubectl-ha.txt
head -c $((($(wc -c <"$part/kubectl-ha.txt") + 1023) / 512 * 512)) "$part/start.tar" | gzip >"$new"
TMPDIR=$part "$K0S" backup --data-dir "$DATA_DIR" --save-path - >>"$new"

gzip -t "$new"
tar -tzf "$new" >"$part/files"
for file in $NEEDED_FILES; do
	grep -qxF "$file" "$part/files" || fail "the backup is incomplete, because $file is missing"
done
# The snapshot ends with the SHA-256 checksum of the database.
snapshot=$part/etcd-snapshot.db
tar -xzOf "$new" etcd-snapshot.db >"$snapshot"
size=$(($(wc -c <"$snapshot") - 32))
[ "$(head -c "$size" "$snapshot" | sha256sum | cut -c 1-64)" = "$(tail -c 32 "$snapshot" | od -An -v -tx1 | tr -d ' \n')" ] ||
	fail "the checksum of etcd's snapshot doesn't match"

file=$folder/k0s-backup-$host-$(echo "$now" | tr -d ':-').tar.gz
sync
place "$new" "$file"
echo "wrote $file"

key=$(grep encryption-provider-config /etc/k0s/k0s.yaml | named_files | tail -n 1)
[ -z "$key" ] || cut -d ' ' -f 6- "$part/kubectl-ha.txt" | grep -qxF "$key" ||
	fail "the backup lacks the encryption key $key: copy that file from another controller"

# Delete this host's oldest backups, but never the new one, whatever its time is.
ls -t $(own "$folder/k0s-backup-") | grep -vxF "$file" | tail -n "+$KEEP" | while read -r old; do
	discard "$old"
	echo "deleted $old"
done

# The copy command runs in an empty folder, which is deleted afterwards.
scratch "$folder/.part-"
cd "$part"
if [ -n "$COPY_COMMAND" ]; then
	BACKUP=$file sh -c "$COPY_COMMAND" || fail "the copy command failed for $file"
fi
annotate "kubectl-ha.io/backup-interval=$EVERY" "kubectl-ha.io/last-backup=$now"
