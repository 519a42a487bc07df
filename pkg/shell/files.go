package shell

// FileFunctions defines shell functions for files in directories that other users can write. Such a user can replace
// any name there with a link, at any moment. So the functions first open a file or directory, and then ask the kernel
// where it is. They exit if something is wrong.
//
//   - locate PATH sets $real to the path without links. It only follows links in directories that only root can write.
//   - locate_name PATH is like locate, but doesn't follow a link at the end of the path.
//   - enter DIRECTORY changes to a directory whose path has no links.
//   - private succeeds if only root can write the current directory.
//   - open_file PATH opens a regular file as $opened. It fails if there's none.
//   - make_dir PATH MODE creates a directory and its parents. An existing directory keeps its mode.
//   - begin_file prepares to replace the file $real. It changes the directory, and sets traps. $old is the current
//     file. Create the new one as $part, which no other user can replace. It also removes the temporary files of
//     processes that no longer exist.
//   - end_file replaces the file with $part.
const FileFunctions = `fail() { printf '%s\n' "$1" >&2; exit 1; }
enter() {
	cd -P -- "${1:-/}" || exit
	[ "$(readlink /proc/self/cwd)" = "${1:-/}" ] || fail "another process has replaced $1: try again"
}
private() {
	case $(stat -c %u:%A .) in '' | *:?????w???? | *:????????w?) return 1 ;; 0:*) ;; *) [ -O . ] ;; esac
}
locate() {
	case $1 in /*) rest=$1/ ;; *) rest=$PWD/$1/ ;; esac
	real= links=0
	while [ -n "$rest" ]; do
		step=${rest%%/*} rest=${rest#*/}
		case $step in '' | .) continue ;; ..) real=${real%/*} && continue ;; esac
		if [ ! -L "$real/$step" ]; then real=$real/$step && continue; fi
		[ $((links += 1)) -le 40 ] || fail "$1 has too many levels of symbolic links"
		link=$(enter "$real" && private && readlink "./$step") ||
			fail "$real/$step is a symbolic link in a directory that other users can write: remove the link"
		case $link in /*) real= ;; esac
		rest=$link/$rest
	done
}
locate_name() {
	case $1 in */*) locate "${1%/*}/" ;; *) locate . ;; esac
	real=$real/${1##*/}
}
open_file() {
	locate "$1"
	[ -f "$real" ] || return 1
	exec 3<"$real"
	opened=/proc/self/fd/3
	case $(readlink $opened) in "$real" | "$real (deleted)") ;; *) fail "another process has replaced $1: try again" ;; esac
}
make_dir() {
	locate "$1"
	[ ! -d "$real/" ] || return 0
	(make_dir "${real%/*}/" 0755) || exit
	enter "${real%/*}"
	mkdir -m "$2" "./${real##*/}" || [ -d "$real" ] || exit
}
begin_file() {
	enter "${real%/*}"
	old=./${real##*/}
	part=$old.part-$$ target=$old stage=
	if ! private; then
		stage=$(mktemp -d "$part-XXXXXX") || exit
		enter "${real%/*}/${stage#./}"
		private && [ -z "$(ls -A)" ] || fail "another process has replaced $PWD: try again"
		part=$old old=.$old target=..
	fi
	trap 'rm -f -- "$part" "$part".*; [ -z "$stage" ] || rmdir ".$stage"' EXIT
	trap 'exit 1' HUP INT TERM
	for leftover in "$old".part-*; do
		[ -f "$leftover" ] || continue
		owner=${leftover##*.part-}
		[ "$owner" != $$ ] && [ -d "/proc/${owner%%[!0-9]*}" ] || rm -f -- "$leftover"
	done
}
end_file() {
	sync -- "$part" 2>/dev/null || sync
	mv -f -- "$part" "$target" || exit
	sync -- "${old%/*}" 2>/dev/null || sync
}
`
