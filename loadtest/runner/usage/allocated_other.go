//go:build !unix

package usage

import "io/fs"

// allocated returns the size of a file, because the system does not report its disk space.
func allocated(info fs.FileInfo) uint64 { return uint64(info.Size()) }
