package k0s

import "github.com/kubectl-ha/kubectl-ha/pkg/shell"

// ReceiptDir has a file for each URL in the cluster file that the host has downloaded.
const ReceiptDir = "/etc/k0s/kubectl-ha.downloads"

// writtenDir has an empty file for each name that this host has written to keptDir or BackupDir. Users can mount or link
// shared storage there. A name doesn't prove whose file it is, because hosts of two clusters can have the same name.
const writtenDir = "/etc/k0s/kubectl-ha.written"

// writtenFunctions defines shell.RemoveFunctions, and functions for files and folders in keptDir and BackupDir. Their
// paths can't contain spaces.
//
//   - claim PATH records that this host writes the path. It fails if another host has done so.
//   - place FROM TO claims TO, and moves a file or folder there.
//   - own PREFIX prints the existing paths with this prefix that this host has claimed. It doesn't enter folders.
//   - discard PREFIX deletes those paths.
//   - scratch PREFIX deletes the leftovers of earlier calls, and creates the temporary folder $part.
const writtenFunctions = shell.RemoveFunctions + `written=` + writtenDir + `
claim() {
	[ ! -e "$1" ] || [ -e "$written/${1##*/}" ] || { echo "another host has written $1: try again" >&2; return 1; }
	mkdir -p "$written" && touch "$written/${1##*/}" && sync "$written"
}
disclaim() { rm -f "$written/${1##*/}" && { rmdir "$written" 2>/dev/null || :; }; }
place() { claim "$2" && { mv -T "$1" "$2" || { disclaim "$2"; return 1; }; }; }
own() (
	for mark in "$written"/* "$written"/.[!.]*; do
		path=${1%/*}/${mark##*/}
		case $path in "$1"*) [ ! -e "$mark" ] || [ ! -e "$path" ] || echo "$path" ;; esac
	done
)
discard() (for path in $(own "$1"); do remove "$path" && disclaim "$path" || exit; done)
scratch() { discard "$1" && part=$(mktemp -u "$1XXXXXX") && claim "$part" && mkdir -m 0700 "$part"; }
`
