# Arguments: keep|restore|drop SERVICE FILE...
# It needs shell.RemoveFunctions and previousChecks.
set -e
action=$1 service=$2
shift 2
# save DIRECTORY FILE... adds files that the directory doesn't list yet. The copies have to survive a power loss.
save() {
	to=$1
	shift
	for file; do
		! grep -qsxF -- "$file" "$to/list" || continue
		if open_file "$file"; then
			mkdir -p "$to/files${file%/*}"
			cp -p "$opened" "$to/files$file"
			sync "$to/files$file"
		fi
		echo "$file" >>"$to/list"
	done
	sync "$to/list"
}

case $action in
keep)
	# etcd needs 64 MB for a new log file, and a new k0s version unpacks its components.
	needed=$((128 + $(stat -c %s "$binary.new" 2>/dev/null || echo 0) * 2 / 1048576))
	free=$(df -Pk "$data" 2>/dev/null | awk 'NR == 2 { print int($4 / 1024) }')
	if [ "${free:-$needed}" -lt "$needed" ]; then
		echo "only $free MB are free in $data, but k0s needs $needed MB to restart: delete files that you don't need" >&2
		exit 1
	fi
	if interrupted; then
		[ ! -e "$binary.new" ] || identify "$binary.new" >>"$marker"
		sync "$marker"
		save "$dir" "$@"
		exit
	fi
	remove "$dir" "$dir.part"
	{
		echo "etcd $(etcd_version)"
		identify "$binary"
		[ ! -e "$binary.new" ] || identify "$binary.new"
	} >"$marker"
	sync "$marker"
	mkdir -p -m 0700 "$dir.part"
	save "$dir.part" "$@"
	# The binary is replaced by a rename, so that a link is enough.
	ln -f "$binary" "$binary.previous" 2>/dev/null || cp -p "$binary" "$binary.previous"
	mv "$dir.part" "$dir"
	sync "${dir%/*}"
	;;
restore)
	while read -r file; do
		if [ ! -e "$dir/files$file" ]; then
			locate_name "$file"
			[ ! -d "${real%/*}/" ] || (enter "${real%/*}" && rm -f "./${real##*/}")
			# With an empty folder, k0s's leader would delete all objects of that stack.
			case $file in "$data"/manifests/*/*.yaml) rmdir "${real%/*}" 2>/dev/null || : ;; esac
		elif [ ! "$file" -ef "$dir/files$file" ]; then
			locate "$file" # a symbolic link stays one
			(
				begin_file
				# If the disk is full, a link still works.
				cp -p "$dir/files$file" "$part" 2>/dev/null || ln -f "$dir/files$file" "$part"
				end_file
			)
		fi
	done <"$dir/list"
	if [ "$binary" -ef "$binary.previous" ]; then
		:
	elif etcd_upgraded; then
		echo upgraded
	else
		ln -f "$binary.previous" "$binary.part" 2>/dev/null || cp -p "$binary.previous" "$binary.part"
		mv -f "$binary.part" "$binary"
	fi
	# `k0s install --force` first disables the service. This also reloads its unit.
	if [ -d /run/systemd/system ]; then
		systemctl -q enable "$service"
	elif [ -x "/etc/init.d/$service" ]; then
		rc-update -q add "$service" default
	fi
	;;
drop)
	remove "$dir.part"
	[ ! -d "$dir" ] || mv "$dir" "$dir.part"
	remove "$dir.part" "$binary.previous" "$marker"
	;;
esac
