//go:build !linux

package shell

import "os"

// scratchFile returns a temporary file.
func scratchFile() (f *os.File, remove func(), err error) {
	if f, err = os.CreateTemp("", "varve-record-"); err != nil {
		return nil, nil, err
	}
	removed := os.Remove(f.Name()) == nil // Windows cannot remove an open file.
	return f, func() {
		_ = f.Close()
		if !removed {
			_ = os.Remove(f.Name())
		}
	}, nil
}
