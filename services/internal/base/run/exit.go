package run

import (
	"errors"
	"os"
	"syscall"

	"github.com/varve-io/varve/meta"
)

// The exit codes of the varve command.
const (
	ExitClean        = 0
	ExitError        = 1
	ExitUsage        = 2
	ExitStorage      = 74 // EX_IOERR of sysexits
	ExitSecondSignal = 130
	ExitInterrupted  = 130 // 128 + SIGINT, as shells report it
	ExitTerminated   = 143 // 128 + SIGTERM
)

// UsageError is a mistake in flags, environment or configuration file: nothing
// was started.
type UsageError struct{ Err error }

func (e *UsageError) Error() string { return e.Err.Error() }
func (e *UsageError) Unwrap() error { return e.Err }

// InterruptedError reports that a signal stopped a command before its work was complete. Unlike
// a [SignalError], it is printed and gives the exit code 130 or 143.
type InterruptedError struct {
	Signal os.Signal
	Err    error // says how far the command got
}

func (e *InterruptedError) Error() string { return e.Err.Error() }

// ExitCode turns what a program ended with into its exit code. A stop by signal
// is clean; a failed disk has its own code, so that a supervisor can tell it
// from a crash and leave the process down.
func ExitCode(err error) int {
	var usage *UsageError
	var stopped *SignalError
	var interrupted *InterruptedError
	switch {
	case err == nil:
		return ExitClean
	case errors.As(err, &interrupted):
		if interrupted.Signal == syscall.SIGTERM {
			return ExitTerminated
		}
		return ExitInterrupted
	case errors.Is(err, meta.ErrPoisoned):
		return ExitStorage
	case errors.As(err, &usage):
		return ExitUsage
	case errors.As(err, &stopped):
		return ExitClean
	default:
		return ExitError
	}
}
