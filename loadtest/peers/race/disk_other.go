//go:build !linux

package main

import "github.com/varve-io/varve/wal/vfs"

func uncache(vfs.File) {}
