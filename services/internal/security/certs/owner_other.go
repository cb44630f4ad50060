//go:build !unix

package certs

import "os"

// keepOwner does nothing, because a new file inherits the access rules of its directory.
func keepOwner(*os.File, os.FileInfo) {}
