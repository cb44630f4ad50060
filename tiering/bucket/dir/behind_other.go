//go:build !linux

package dir

import "os"

// writeBehind leaves everything to the last sync: only Linux has a call for less.
func writeBehind(*os.File, int64, int64) error { return nil }

// uncache leaves its cache to the system.
func uncache(*os.File) {}
