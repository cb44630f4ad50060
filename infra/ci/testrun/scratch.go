package main

import (
	"os"
	"slices"
	"syscall"

	"github.com/varve-io/varve/infra/testkit/gotest"
)

// inMemory lists the packages whose temporary files may be in memory. Their tests make MinIO or etcd
// sync many small files, and assert nothing about the disk. Other tests do: `varve doctor`, for
// example, warns of a data directory in memory.
var inMemory = []string{"meta/etcdkv", "sdk", "sdk/example", "tiering", "tiering/bucket/s3"}

// memoryScratch makes a directory in memory for the temporary files of p. It returns "" if p needs a
// disk, the user has set TMPDIR, or the machine has no such place with enough space.
func memoryScratch(p pkg, o options) string {
	const memory, spaceForOneRun = "/dev/shm", 3 << 30
	if o.hasTag(gotest.SystemTag) || os.Getenv("TMPDIR") != "" || !slices.Contains(inMemory, p.name()) {
		return ""
	}
	var space syscall.Statfs_t
	if syscall.Statfs(memory, &space) != nil || int64(space.Bavail)*int64(space.Bsize) < int64(o.count)*spaceForOneRun {
		return ""
	}
	dir, _ := os.MkdirTemp(memory, "varve-test-") // After a failure, dir is empty.
	return dir
}
