package shell

// RemoveFunctions defines FileFunctions, and the only way to delete a folder on a host. `rm -r` would also delete the
// files of everything that's mounted below the folder. The functions fail without exiting, and change no variables.
//
//   - remove PATH... unmounts absolute paths and what's below them, and then deletes the paths. If it can't unmount
//     something, it deletes nothing. If a path is a link, it only deletes the link.
//   - unmount PATH... is the first half of remove. If a path ends with a slash, it follows a link there, and only
//     unmounts what's below the folder.
//   - mounted PATH succeeds if the path is a mount point. Unlike BusyBox's mountpoint, it also recognizes a bind mount
//     from the same file system.
//
// The kernel lists mount points without links, and writes spaces, tabs, newlines and backslashes in octal
// (proc_pid_mountinfo(5)). Sorted, a mount comes before those that it contains or hides. Unmounting is lazy, because
// running pods keep their volumes busy. The mounts become private first. Otherwise, the kernel would also unmount what's
// below the source of a bind mount (mount_namespaces(7)).
const RemoveFunctions = FileFunctions + `first_mount() {
	points=$(cut -d ' ' -f 5 /proc/self/mountinfo | LC_ALL=C sed 's/\\/\\0/g' | LC_ALL=C sort)
	[ -n "$points" ] || fail "can't read /proc/self/mountinfo, so nothing was deleted"
	set -f
	for point in $points; do
		case $point in *\\*) point=$(printf '%b/' "$point") && point=${point%/} ;; esac
		case $point in "$1" | "${1%/}"/?*) return 0 ;; esac
	done
	return 1
}
mounted() (locate_name "$1" && first_mount "$real" && [ "$point" = "$real" ])
unmount() (
	tries=$(wc -l </proc/self/mountinfo)
	for path; do
		case $path in /*) locate_name "$path" ;; *) real= ;; esac
		[ -n "${real#/}" ] || fail "can't delete '$path': it must be an absolute path, and not the root directory"
		while first_mount "$real"; do
			[ $((tries -= 1)) -gt 0 ] && mount --make-rprivate "$point" && umount -l "$point" ||
				! mounted "$point" || fail "can't unmount $point, so ${path%/} wasn't deleted"
		done
	done
)
remove() { unmount "$@" && rm -rf -- "$@"; }
`

// Remove returns the command that deletes files and folders, like remove in RemoveFunctions.
func Remove(paths ...string) Command { return Format("%sremove %s", Script(RemoveFunctions), paths) }
