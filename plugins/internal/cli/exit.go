// Package cli has what all commands share in their user interface: exit codes, prompts, the lock and --version.
package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// Exit codes of all commands.
const (
	ExitDone        = 0
	ExitError       = 1
	ExitUsage       = 2
	ExitRefused     = 3 // continuing would be unsafe
	ExitRetry       = 4 // another command is running, or a host or the API is unreachable: it may work later
	ExitPending     = 5 // a dry run with --exit-code has found changes
	ExitInterrupted = 130
)

// ErrPending ends a command with ExitPending, and without a message.
var ErrPending = errors.New("the cluster doesn't match the cluster file")

// RefusedError means that a command stopped before it made an unsafe change.
type RefusedError struct{ Err error }

func (e *RefusedError) Error() string { return e.Err.Error() }

// Unwrap returns the reason.
func (e *RefusedError) Unwrap() error { return e.Err }

// Refuse returns an error that ends a command with ExitRefused.
func Refuse(format string, args ...any) error { return &RefusedError{Err: fmt.Errorf(format, args...)} }

// UsageError means that the flags or arguments are wrong.
type UsageError struct{ Err error }

func (e *UsageError) Error() string { return e.Err.Error() }

// Unwrap returns the reason.
func (e *UsageError) Unwrap() error { return e.Err }

// UncheckedError means that a command couldn't check everything, and found no problem in the rest. It may work later.
type UncheckedError struct{ Err error }

func (e *UncheckedError) Error() string { return e.Err.Error() }

// Unwrap returns the reason.
func (e *UncheckedError) Unwrap() error { return e.Err }

// RetryIfDown gives an error the exit code ExitRetry if its cause is that the API is down.
func RetryIfDown(err error) error {
	if kube.IsDown(err) {
		return &UncheckedError{Err: err}
	}
	return err
}

// ExitCode returns the exit code for an error.
func ExitCode(err error) int {
	var refused *RefusedError
	var usage *UsageError
	var unchecked *UncheckedError
	switch {
	case err == nil:
		return ExitDone
	case errors.Is(err, ErrPending):
		return ExitPending
	case errors.As(err, &usage):
		return ExitUsage
	case errors.As(err, &unchecked), errors.As(err, &refused) && temporary(refused.Err):
		return ExitRetry
	case errors.As(err, &refused):
		return ExitRefused
	case errors.Is(err, context.Canceled):
		return ExitInterrupted
	}
	return ExitError
}

// temporary reports whether all causes of an error may disappear by themselves.
func temporary(err error) bool {
	switch e := err.(type) { //nolint:errorlint // it looks at every error in the tree
	case *host.UnreachableError, *host.LockedError, *kube.OperationHeldError, *kube.OutdatedError:
		return true
	case health.TemporaryError:
		return e.MayPass()
	case interface{ Unwrap() error }:
		return temporary(e.Unwrap())
	case interface{ Unwrap() []error }:
		causes := e.Unwrap()
		if slices.Contains(causes, host.ErrDisconnected) { // the other one says why
			return true
		}
		return len(causes) > 0 && !slices.ContainsFunc(causes, func(err error) bool { return !temporary(err) })
	}
	return errors.Is(err, host.ErrDisconnected)
}
