package etcdkv

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// loadRate is how many bytes of its files a slow machine reads and indexes in a second.
const loadRate = 4 << 20

// limitStart returns a context that ends when a starting member has made no progress for StartTimeout.
//
// A member that receives a copy of the catalog or applies entries changes its data files. One that loads them
// shows nothing, so it gets time for their size after each change.
func limitStart(ctx context.Context, opt Options) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		var seen dataFiles
		loaded := time.Now()
		for ctx.Err() == nil {
			now := time.Now()
			if files := statDataFiles(opt.Dir); files != seen {
				seen = files
				loaded = now.Add(time.Duration(files.bytes/loadRate) * time.Second)
			}
			if now.Sub(loaded) >= opt.StartTimeout {
				cancel(context.DeadlineExceeded)
			}
			select {
			case <-time.After(min(opt.StartTimeout/4, time.Second)):
			case <-ctx.Done():
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		watcher.Wait()
	}
}

// dataFiles describes the data file and the copies that are arriving.
type dataFiles struct {
	bytes    int64
	modified int64 // The latest change, in nanoseconds since 1970.
}

// statDataFiles returns zero for a member without a log, which rewrites its data file in each attempt to join.
func statDataFiles(dir string) (files dataFiles) {
	if !hasLog(dir) {
		return files
	}
	entries, _ := os.ReadDir(filepath.Join(dir, "member", "snap")) // etcd reports a directory that it cannot read.
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			files.bytes += info.Size()
			files.modified = max(files.modified, info.ModTime().UnixNano())
		}
	}
	return files
}
