package vfstest

import "io"

// WriteZeroes implements [vfs.ZeroWriter]. Like a disk's cache, a crash may lose them until a sync.
func (f *memFile) WriteZeroes(from, to int64) error { return writeZeroesAt(f, from, to) }

// WriteZeroes implements [vfs.ZeroWriter] with ordinary writes, so that the rules for writes apply.
func (x *faultFile) WriteZeroes(from, to int64) error { return writeZeroesAt(x, from, to) }

func writeZeroesAt(w io.WriterAt, from, to int64) error {
	for ; from < to; from += int64(len(zeroes)) {
		if _, err := w.WriteAt(zeroes[:min(to-from, int64(len(zeroes)))], from); err != nil {
			return err
		}
	}
	return nil
}
