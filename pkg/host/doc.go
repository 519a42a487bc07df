// Package host connects to one machine. It runs commands as root, copies files, takes locks, and opens network
// connections from there.
//
// It connects over SSH, or uses the local machine. It verifies the host key first. It asks the user about an unknown
// key, or refuses it without a terminal. It always refuses a changed or revoked key, and neither ssh_config nor
// environment variables can turn that off. Only this package uses rig.
package host
