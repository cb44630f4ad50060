package node

import (
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/services/internal/base/limit/fill"
	"github.com/varve-io/varve/wal/vfs"
)

// largeDisk is the most that a disk counts for, so one with a quarter of this free is never nearly full.
const largeDisk = 20 << 30

// surveyDisks adds the fullest of the volumes that the broker cannot work without.
func (n *Node) surveyDisks(s *fill.Survey) {
	if n.opts.FS != vfs.OS() {
		return
	}
	for _, folder := range []string{"", "catalog", "wal", "checkpoints", "objects"} {
		var stat unix.Statfs_t
		if dir := filepath.Join(n.opts.Config.Data, folder); unix.Statfs(dir, &stat) == nil {
			used, size := diskUse(stat.Blocks*uint64(stat.Bsize), stat.Bavail*uint64(stat.Bsize))
			fill.Add(s, fill.Disk, dir, used, size)
		}
	}
	s[fill.Disk].Near = min(s[fill.Disk].Near, 1) // The folders are usually on one volume.
}

// diskUse returns how much of a disk's last [largeDisk] bytes is used.
func diskUse(total, free uint64) (used, size int64) {
	total = min(total, largeDisk)
	return int64(total - min(free, total)), int64(total)
}

// catalogDiskFull reports whether this broker's catalog member lives on its reserve.
func (n *Node) catalogDiskFull() bool { return n.Backend.Etcd != nil && n.Backend.Etcd.DiskFull() }
