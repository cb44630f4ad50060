package vfs

import "errors"

// ZeroWriter is a [File] that may be able to write zeroes without the page cache.
type ZeroWriter interface {
	// WriteZeroes returns when the disk has accepted zeroes from one offset up to another. They are
	// durable after [File.Sync]. Nothing else may use the file during the call. After
	// [errors.ErrUnsupported], the caller must write the whole range in the ordinary way.
	WriteZeroes(from, to int64) error
}

// WriteZeroes calls [ZeroWriter.WriteZeroes], or returns [errors.ErrUnsupported] for any other file.
func WriteZeroes(f File, from, to int64) error {
	if w, ok := f.(ZeroWriter); ok {
		return w.WriteZeroes(from, to)
	}
	return errors.ErrUnsupported
}
