package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/loadtest/runner/workload"
	"github.com/varve-io/varve/wal/vfs"
)

const (
	diskWriters = 4 // so that the disk always has work
	diskStep    = 1 << 20
	diskLog     = 64 << 20 // after which a writer begins a log's file anew
)

// diskRate is how many of a workload's records the disk takes in a second when nothing else is
// done with them. As in Varve, each is written and synced once for every node, over what a file held
// before, and once to the end of a new file, for the bucket.
func (r *race) diskRate(ctx context.Context, w workload.Workload) (figures, error) {
	var steps atomic.Int64
	begin := time.Now().Add(w.Warmup)
	end := begin.Add(w.Duration)
	writers, ctx := errgroup.WithContext(ctx)
	for range diskWriters {
		writers.Go(func() error {
			return writeCopies(r.home, w.Cluster.Nodes, func() bool {
				now := time.Now()
				if now.After(begin) && now.Before(end) {
					steps.Add(1)
				}
				return now.Before(end) && ctx.Err() == nil
			})
		})
	}
	err := writers.Wait()
	return figures{appendRate: float64(steps.Load()*diskStep) / float64(w.Loads[0].Size.Max) / w.Duration.Seconds()}, err
}

// writeCopies writes step after step to so many logs and an object, and asks after each whether to go on.
func writeCopies(home string, logs int, more func() bool) error {
	dir, err := os.MkdirTemp(home, "disk")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	files := make([]vfs.File, 1+logs)
	for i := range files {
		if files[i], err = vfs.OS().Create(fmt.Sprint(dir, "/", i)); err != nil {
			return err
		}
		defer files[i].Close()
	}
	step := make([]byte, diskStep)
	_, _ = rand.Read(step) // never fails
	for size := int64(0); size == 0 || more(); size += diskStep {
		at := size
		for _, f := range files {
			_, err := f.WriteAt(step, at)
			if err = errors.Join(err, f.Sync()); err != nil {
				return err
			}
			at %= diskLog
		}
		uncache(files[0])
	}
	return nil
}
