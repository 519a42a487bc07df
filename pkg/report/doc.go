// Package report shows the progress of a command's steps: as a live tree on a terminal, as plain lines, or as JSON.
//
// With JSON, each line is an object with these fields. Empty fields are left out. docs/reference/progress.md has the
// details.
//
//	time     RFC 3339, with fractions of a second
//	event    "step-started", "step-skipped", "step-done", "step-failed", "step-undone", "host", "host-done", "progress",
//	         "warning" or "info"
//	step     position of the step, starting at 1
//	of       number of steps
//	id       ID of the step
//	title    title of the step
//	seconds  duration of the step
//	host     name of the host
//	text     a message, or the reason why a step was skipped
//	error    an error message
//	done     bytes copied so far, at most once a second for each host
//	total    bytes to copy
package report
