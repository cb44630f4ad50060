package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/wal"
	"github.com/varve-io/varve/wal/vfs"
)

// logsDir is the folder of the new data directory that holds the copies of the old logs during a restore.
const logsDir = "restore-logs"

// oldLog is an open copy of the log of one of the old cluster's brokers.
type oldLog struct {
	*wal.Log
	dir     string
	cluster meta.ClusterID
	broker  meta.BrokerID
}

// oldReplica is a shard in an old log.
type oldReplica struct {
	broker.Replayed
	log *oldLog
}

// oldLogs are the logs that have survived. The zero value has none.
type oldLogs struct {
	logs     []*oldLog
	replicas map[meta.ShardID][]oldReplica // the most recent first
	notices  []string
	claimed  uint32 // the generation of their cluster
}

// openLogs opens copies of the logs, because opening a log changes it.
func (r *restorer) openLogs(ctx context.Context) (done func(), err error) {
	if len(r.Logs) == 0 {
		return func() {}, nil
	}
	scratch := filepath.Join(r.Config.Data, logsDir)
	done = func() {
		for _, l := range r.old.logs {
			l.Kill()
		}
		_ = os.RemoveAll(scratch) // The next attempt removes what is left.
	}
	r.old.replicas = map[meta.ShardID][]oldReplica{}
	err = os.RemoveAll(scratch)
	for i := 0; i < len(r.Logs) && err == nil; i++ {
		if err = r.old.open(ctx, r.Logs[i], filepath.Join(scratch, strconv.Itoa(i))); err != nil {
			err = fmt.Errorf("--logs %s: %w", r.Logs[i].Dir, err)
		}
	}
	if err != nil {
		done()
		return nil, err
	}
	for _, list := range r.old.replicas {
		slices.SortFunc(list, func(a, b oldReplica) int {
			x, y := a.State.View(), b.State.View()
			return cmp.Or(cmp.Compare(b.State.Lineage(), a.State.Lineage()), cmp.Compare(y.LastEpoch, x.LastEpoch), cmp.Compare(y.Last, x.Last))
		})
	}
	return done, nil
}

func (o *oldLogs) open(ctx context.Context, from LogDir, to string) error {
	fileSize, err := copyLog(cmp.Or(from.FS, vfs.OS()), from.Dir, to)
	if err != nil {
		return err
	}
	salvaged, err := wal.Salvage(vfs.OS(), to, false)
	if err != nil {
		return err
	}
	if salvaged.Cause != nil {
		o.notices = append(o.notices, fmt.Sprintf("the log in %s is used only as far as it can be read: %v", from.Dir, salvaged.Cause))
	}
	l := &oldLog{dir: from.Dir, cluster: salvaged.Cluster, broker: salvaged.Broker}
	if l.cluster.IsZero() {
		return meta.Errorf(meta.ErrCorrupt, "nothing says whose log it is: leave it out")
	}
	for _, other := range o.logs {
		if other.cluster != l.cluster || other.broker == l.broker { // Each log counts once toward a quorum.
			return meta.Invalidf("it belongs to broker %s of cluster %s, and %s to broker %s of cluster %s: give each broker of one cluster once",
				l.broker, l.cluster, other.dir, other.broker, other.cluster)
		}
	}
	var shards []broker.Replayed
	options := wal.Options{FS: vfs.OS(), Dir: to, Cluster: l.cluster, Broker: l.broker, FileSize: fileSize, Budget: 1024 * fileSize}
	if l.Log, shards, err = broker.ReplayLog(ctx, options); err != nil {
		return err
	}
	o.logs = append(o.logs, l)
	for _, s := range shards {
		if s.Damaged {
			o.notices = append(o.notices, fmt.Sprintf("the log in %s has corrupt entries of shard %s", from.Dir, s.ID))
		}
		o.replicas[s.ID] = append(o.replicas[s.ID], oldReplica{s, l})
	}
	return nil
}

// copyLog copies a data directory without its catalog, cache and objects. It returns the size of the log's files.
func copyLog(from vfs.FS, dir, to string) (fileSize int64, _ error) {
	if names, err := from.List(filepath.Join(dir, "wal")); err != nil || len(names) == 0 {
		return 0, errors.Join(meta.Errorf(meta.ErrNotFound, "it holds no log: give the --data directory of an old broker"), err)
	}
	// A read-only mount cannot be locked, and no broker runs on it.
	if lock, err := from.Lock(filepath.Join(dir, "lock")); errors.Is(err, vfs.ErrLocked) {
		return 0, meta.Errorf(meta.ErrUnavailable, "a broker still uses it: stop that broker")
	} else if err == nil {
		defer func() { _ = lock.Close() }()
	}
	for _, folder := range []string{".", "wal", "checkpoints"} {
		names, err := from.List(filepath.Join(dir, folder))
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			err = os.MkdirAll(filepath.Join(to, folder), 0o700)
		}
		for i := 0; i < len(names) && err == nil; i++ {
			var size int64
			size, err = copyFile(from, filepath.Join(dir, folder, names[i]), filepath.Join(to, folder, names[i]))
			if folder == "wal" {
				fileSize = max(fileSize, size)
			}
		}
		if err != nil {
			return 0, err
		}
	}
	return fileSize, nil
}

// copyFile skips whatever is not a regular file.
func copyFile(from vfs.FS, name, to string) (size int64, err error) {
	info, err := from.Stat(name)
	if err != nil || !info.Mode().IsRegular() {
		return 0, err
	}
	in, err := from.OpenRead(name)
	if err != nil {
		return 0, err
	}
	defer func() { _ = in.Close() }()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return 0, err
	}
	size, err = io.Copy(out, io.NewSectionReader(in, 0, info.Size()))
	return size, errors.Join(err, out.Close())
}

// generation returns that of the logs' cluster, or 0 if there is no log. It fails if that cluster never had the bucket.
func (o *oldLogs) generation(source *planner.Source) (uint32, error) {
	if len(o.logs) == 0 {
		return 0, nil
	}
	l := o.logs[0]
	for _, c := range source.Claims {
		if c.Cluster == l.cluster || c.Cluster == planner.CopyID(l.cluster) {
			return c.Generation, nil
		}
	}
	return 0, meta.Errorf(meta.ErrForeign, "--logs %s: it belongs to cluster %s, which has no claim in the bucket", l.dir, l.cluster)
}
