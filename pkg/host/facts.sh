# Prints facts about this host as lines of "key value" for facts.go. It leaves out unknown facts, and changes nothing except a cache
# in /run. It needs a POSIX shell with busybox or GNU tools. It starts few processes, because they take most of the time on small
# machines.

now() {
	# busybox's date may not support %N, and then prints it unchanged.
	t=$(date +%s.%N)
	case $t in *[!0-9.]* | *.) date +%s ;; *) echo "$t" ;; esac
}
have() { command -v "$1" >/dev/null 2>&1; }
# Any user can name a process. echo would turn a "\n" in that name into a new line, and so into another fact.
fact() { [ -z "$2" ] || printf '%s %s\n' "$1" "$2"; }

fact clock "$(now)"

# Prints k0s's version. k0s takes longer to start than all other commands here together, so this remembers the version until the
# file changes.
k0s_version() {
	cache=/run/kubectl-ha-k0s-version
	file=$(stat -L -c '%i-%s-%Y' "$1")
	if [ -z "$file" ] || ! read -r known version <"$cache" || [ "$known" != "$file" ]; then
		version=$("$1" version | head -n 1)
		[ -z "$file" ] || [ -z "$version" ] || echo "$file $version" >"$cache"
	fi
	fact k0s-version "$version"
}
k0s=$(command -v k0s 2>/dev/null)
# k0s needn't be in PATH, but its service knows the path. Units have the first name, and OpenRC's scripts the second.
for service in /etc/systemd/system/k0scontroller.service /etc/systemd/system/k0sworker.service /etc/init.d/k0scontroller /etc/init.d/k0sworker; do
	[ ! -r "$service" ] || while IFS== read -r name value; do
		case $name in
		ConditionFileIsExecutable | command) [ ! -x "$value" ] || k0s=$value ;;
		ExecStart | command_args) printf 'k0s-args %s\n' "$value" ;;
		esac
	done <"$service"
done
if [ -n "$k0s" ]; then
	fact k0s-path "$k0s"
	k0s_version "$k0s" 2>/dev/null &
fi
uname -nm | while read -r name machine; do
	fact hostname "$name"
	fact machine "$machine"
done
if [ -r /etc/machine-id ]; then
	read -r id </etc/machine-id
	fact machine-id "$id"
fi

read -r id </proc/sys/kernel/random/boot_id && fact boot-id "$id"

# Plain Debian doesn't create reboot-required. But it builds a new initrd for each kernel.
set -- /boot/initrd.img-*
if [ -e /run/reboot-required ]; then
	echo reboot-required yes
elif [ -e "$1" ]; then
	{ grep ^btime /proc/stat && stat -c 'initrd %Y' "$@"; } | awk '
		$1 == "btime" { boot = $2 }
		$1 == "initrd" && $2 > boot { print "reboot-required yes"; exit }'
fi

if [ -d /run/systemd/system ]; then
	echo init systemd
elif have openrc-init || grep -q '::sysinit:.*openrc' /etc/inittab 2>/dev/null; then
	echo init openrc
fi

for manager in apt-get:apt dnf:dnf yum:yum apk:apk zypper:zypper pacman:pacman; do
	if have "${manager%:*}"; then
		echo "packages ${manager#*:}"
		break
	fi
done

if [ -r /sys/fs/selinux/enforce ]; then
	case $(cat /sys/fs/selinux/enforce) in 1) echo selinux enforcing ;; *) echo selinux permissive ;; esac
elif [ -e /etc/selinux/config ]; then
	echo selinux disabled
fi
have firewall-cmd && [ "$(firewall-cmd --state 2>/dev/null)" = running ] && echo firewalld running
# `ufw status` would start Python.
have ufw && grep -qsiE "^ENABLED=[\"']?yes" /etc/ufw/ufw.conf && echo ufw enabled

have socat && echo socat yes

# Prints "address INTERFACE ADDRESS/BITS" for each address.
if have ip; then
	ip -o addr show 2>/dev/null | while read -r _ interface family address _; do
		case $family in inet | inet6) echo "address ${interface%:} $address" ;; esac
	done
	{ ip route && ip -6 route show default; } 2>/dev/null | head -n 1000 | while read -r route; do echo "route $route"; done
fi

# Prints "listen ADDRESS:PORT PROCESS" for each listening socket. The process can be missing.
if have ss && listening=$(ss -Hltnp 2>/dev/null); then
	printf '%s\n' "$listening" | while read -r _ _ _ local _ users _; do
		[ -n "$local" ] || continue
		process=${users#*\"}
		[ "$process" = "$users" ] && process= || process=${process%%\"*}
		fact listen "$local $process"
	done
else
	# Without ss, use the kernel's socket tables and the open sockets of each process.
	wait # awk may write incomplete lines, which would mix with the output of the background process
	{
		cat /proc/net/tcp /proc/net/tcp6
		ls -l /proc/[0-9]*/fd
	} 2>/dev/null | awk '
		$4 == "0A" { local[$10] = $2 }
		/^\/proc\// {
			split($0, path, "/")
			pid = path[3]
		}
		match($0, /socket:\[[0-9]+\]/) { owner[substr($0, RSTART + 8, RLENGTH - 9)] = pid }
		END {
			for (inode in local) {
				process = ""
				comm = "/proc/" owner[inode] "/comm"
				if (inode in owner) getline process <comm
				close(comm)
				print "listen-hex", local[inode], process
			}
		}'
fi

[ -e /var/lib/k0s/etcd/member ] && echo etcd-data yes

set -- k0scontroller k0sworker haproxy keepalived
if [ -d /run/systemd/system ]; then
	# systemctl prints a block of lines for each unit, in the same order, followed by an empty line.
	{ systemctl show -p LoadState -p ActiveState -p UnitFileState "$@" 2>/dev/null && echo; } | while IFS== read -r key value; do
		case $key in
		LoadState) loaded=$value ;;
		ActiveState) state=$value ;;
		UnitFileState) case $value in disabled | masked | enabled-runtime) fact disabled "$1" ;; esac ;;
		'')
			[ "$loaded" = not-found ] || fact "service $1" "$state"
			shift
			;;
		esac
	done
else
	for unit; do
		[ -e "/etc/init.d/$unit" ] || continue
		[ -e "/etc/runlevels/default/$unit" ] || [ -e "/etc/runlevels/boot/$unit" ] || fact disabled "$unit"
		if rc-service "$unit" status >/dev/null 2>&1; then
			echo "service $unit active"
		else
			echo "service $unit inactive"
		fi
	done
fi

# Free kilobytes for k0s's data. If the directory doesn't exist yet, ask about its parent.
data=/var/lib/k0s
[ -d "$data" ] || data=/var/lib
df -Pk "$data" 2>/dev/null | while read -r _ _ _ available _; do fact free-data "$available"; done | tail -n 1
wait
echo end of facts
