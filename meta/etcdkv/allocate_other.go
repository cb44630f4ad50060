//go:build !linux

package etcdkv

import (
	"errors"
	"os"
)

func allocate(*os.File, int64, bool) error { return errors.ErrUnsupported }

func sparse(string) bool { return false }

func freeSpace(string) (int64, error) { return 0, errors.ErrUnsupported }
