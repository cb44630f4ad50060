package broker

import "errors"

// mayApply reports whether what ended in an error may have been applied, or may yet be.
func mayApply(err error) bool {
	var f *Failure
	return errors.As(err, &f) && f.Unknown
}

// Failure is an error of a proposal, with what is known of its effect.
type Failure struct {
	Err     error
	Unknown bool // it may have been applied, or may yet be
}

func (f *Failure) Error() string { return f.Err.Error() }
func (f *Failure) Unwrap() error { return f.Err }
