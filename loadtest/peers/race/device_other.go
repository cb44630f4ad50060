//go:build !linux

package main

import (
	"errors"
	"syscall"
)

func deviceWritten(string) (uint64, error) { return 0, errors.New("that needs Linux") }

func syncDisks() { _ = syscall.Sync() }
