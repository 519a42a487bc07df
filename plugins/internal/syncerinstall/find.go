package syncerinstall

import (
	"debug/elf"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// helperName is the file name of ha-lb-helper on this machine. It can have the architecture as a suffix, such as
// ha-lb-helper-arm64.
const helperName = "ha-lb-helper"

// findHelper returns ha-lb-helper for an architecture. That's the named file, or if named is empty, the first match in
// the folders.
func findHelper(named, arch string, folders []string) (machine.File, error) {
	if named != "" {
		if is, err := archOf(named); err != nil || is != arch {
			return machine.File{}, fmt.Errorf("spec.syncer.helper: %w", wrongHelper(named, is, arch, err))
		}
		return machine.Measure(named)
	}
	for _, folder := range folders {
		for _, name := range []string{helperName + "-" + arch, helperName} {
			file := filepath.Join(folder, name)
			is, err := archOf(file)
			if err == nil && is == arch {
				return machine.Measure(file)
			}
		}
	}
	return machine.File{}, fmt.Errorf("%s for %s isn't next to this program or in PATH: "+
		"put %s-%[2]s from the same release there, or set spec.syncer.helper", helperName, arch, helperName)
}

func wrongHelper(file, is, want string, err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s doesn't exist: correct the path", file)
	case err != nil:
		return fmt.Errorf("%s isn't a Linux program: %w", file, err)
	}
	return fmt.Errorf("%s is for %s, but the load balancer needs %s: remove the field, "+
		"and put one program per architecture next to this one, named %s-%[3]s", file, is, want, helperName)
}

// helperFolders lists the folders that may have ha-lb-helper: this program's folder, with symbolic links resolved, and
// then those in PATH.
func helperFolders() []string {
	var folders []string
	if program, err := os.Executable(); err == nil {
		if resolved, err := filepath.EvalSymlinks(program); err == nil {
			program = resolved
		}
		folders = append(folders, filepath.Dir(program))
	}
	for _, folder := range filepath.SplitList(os.Getenv("PATH")) {
		if filepath.IsAbs(folder) { // never run a file from the current folder
			folders = append(folders, folder)
		}
	}
	return folders
}

// archOf returns the architecture of a Linux program, with the name that k0s's releases use. It returns an error if the
// file isn't an ELF file.
func archOf(file string) (string, error) {
	program, err := elf.Open(file)
	if err != nil {
		return "", err
	}
	defer program.Close()
	switch program.Machine {
	case elf.EM_X86_64:
		return "amd64", nil
	case elf.EM_AARCH64:
		return "arm64", nil
	case elf.EM_ARM:
		return "arm", nil
	case elf.EM_RISCV:
		return "riscv64", nil
	}
	return strings.ToLower(strings.TrimPrefix(program.Machine.String(), "EM_")), nil
}
