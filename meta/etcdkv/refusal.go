package etcdkv

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"strings"
	"syscall"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"

	"github.com/varve-io/varve/meta"
)

// refusal explains why a member did not start. fresh says that it had no files.
func refusal(dir string, why error, fresh bool) error {
	var network *net.OpError
	switch {
	case errors.Is(why, ErrRemoved), errors.Is(why, meta.ErrInvalid), errors.Is(why, meta.ErrStranger):
		return why
	case errors.Is(why, meta.ErrForeign):
		return meta.Errorf(meta.ErrForeign, "catalog in %s: %w", dir, why)
	case errors.Is(why, syscall.EMFILE), errors.Is(why, syscall.ENFILE): // Any step of a start can meet this limit.
		return environment(dir, why)
	case errors.Is(why, meta.ErrUnavailable), errors.As(why, &network), fresh && environment(dir, why) == nil:
		return meta.Errorf(meta.ErrUnavailable, "catalog in %s: %w", dir, why)
	}
	return damaged(dir, why)
}

// damaged explains why etcd's files cannot be used. They are called damaged only if the cause
// is not in their environment.
func damaged(dir string, why error) error {
	if errors.Is(why, ErrRemoved) {
		return why
	}
	if err := environment(dir, why); err != nil {
		return err
	}
	return meta.Errorf(meta.ErrCorrupt, "the catalog's files in %s are damaged: %w; "+
		"nothing was changed. Do not put a backup of that directory in its place, because it lacks later changes. "+
		"If most members of the catalog are sound, %s. "+
		"If no member is, run `varve restore` with an empty data directory, and give each old one as --logs", dir, why, rejoinAdvice(dir, "BROKER"))
}

// rejoinAdvice says how a member with unusable files gets a new copy of the catalog. The command comes
// first, because it fails unless the other members can do without this one.
func rejoinAdvice(dir, broker string) string {
	return fmt.Sprintf("run `varve cluster member replace %s`; when that has succeeded, move %s aside and start this broker again", broker, dir)
}

// outdatedMember is the error of a member whose log lacks entries that it has acknowledged to the leader.
func outdatedMember(dir, broker string) error {
	return meta.Errorf(meta.ErrStranger, "the catalog's files in %s are older than the other members remember, as after a backup was put in their place. "+
		"The other members have the current catalog: %s", dir, rejoinAdvice(dir, broker))
}

// environment returns an error with advice if the operating system refused an operation on the
// catalog's files, and nil otherwise.
func environment(dir string, why error) error {
	is := func(causes ...error) bool {
		for _, cause := range causes {
			// etcd and bbolt format some errors without wrapping them.
			if errors.Is(why, cause) || strings.Contains(why.Error(), ": "+cause.Error()) {
				return true
			}
		}
		return false
	}
	var errno syscall.Errno
	kind, advice := meta.ErrUnavailable, ""
	switch {
	case is(syscall.ENOSPC, syscall.EDQUOT):
		kind, advice = meta.ErrExhausted, "its disk is full: free some space there"
	case is(syscall.EROFS):
		advice = "mount its volume read-write"
	case is(fs.ErrPermission, syscall.EPERM):
		advice = "give the server's user ownership of that directory and of all files in it"
	case is(syscall.EMFILE, syscall.ENFILE):
		advice = "raise the limit on open files (ulimit -n)"
	case is(syscall.ENOMEM):
		advice = "give the server more memory"
	case is(syscall.EIO):
		advice = "check the disk"
	case is(fileutil.ErrLocked):
		advice = "it is in use by another process: stop that process"
	case is(syscall.EBUSY, syscall.EXDEV):
		advice = "mount the volume at that directory itself, not at a directory inside it"
	case errors.As(why, &errno) && errno != syscall.ENOENT: // a missing file is damage
		advice = "correct that"
	default:
		return nil
	}
	return meta.Errorf(kind, "the catalog in %s cannot be opened: %w; %s, then start again", dir, why, advice)
}
