package vfs

import (
	"errors"
	"io"
)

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

// WriteZeroes implements [ZeroWriter]. Like a disk's cache, a crash may lose them until a sync.
func (f *memFile) WriteZeroes(from, to int64) error { return writeZeroesAt(f, from, to) }

// WriteZeroes implements [ZeroWriter] with ordinary writes, so that the rules for writes apply.
func (x *faultFile) WriteZeroes(from, to int64) error { return writeZeroesAt(x, from, to) }

func writeZeroesAt(w io.WriterAt, from, to int64) error {
	for ; from < to; from += int64(len(zeroes)) {
		if _, err := w.WriteAt(zeroes[:min(to-from, int64(len(zeroes)))], from); err != nil {
			return err
		}
	}
	return nil
}
