package bench

import (
	"bytes"
	"context"
	"iter"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
	"time"

	miniogo "github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/bench/pairs"
	launcher "github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk"
)

func walk(list []entry.Entry) func(context.Context) iter.Seq2[entry.Entry, error] {
	return func(context.Context) iter.Seq2[entry.Entry, error] {
		return func(yield func(entry.Entry, error) bool) {
			for _, e := range list {
				if !yield(e, nil) {
					return
				}
			}
		}
	}
}

// restore: 10,000 streams of a segment each, and one that lists 16,384, from the command
// until the first record is read from the new server, without the time in which the restore
// waits for deletes of the old cluster; against a client of another make that lists and gets
// the same objects, 32 at a time.
func BenchmarkRestore(b *testing.B) {
	streams, segments := pairs.Size(10_000, 10), pairs.Size(16<<10, 16)
	o := newObjects(b)
	l := newLeft(b, o)
	l.short(streams)
	l.fill(l.long(segments))
	// Otherwise the side that goes first would compete with the writeback, and warm MinIO up for the other.
	syscall.Sync()
	o.fetch(b, streams)
	for b.Loop() {
		restore := func() float64 { return o.restore(b).Seconds() }
		fetch := func() float64 { return o.fetch(b, streams).Seconds() }
		pairs.Report(b, pairs.Figure, pairs.Measure(b, 6, restore, fetch))
	}
}

var waited = regexp.MustCompile(` wait=(\S+)`)

// restore makes a cluster, reads a record, and ends it.
func (o *objects) restore(b *testing.B) time.Duration {
	path := launcher.Binary(b)
	dir, objects := b.TempDir(), o.URL(bucketName, "")
	start := time.Now()
	run := exec.CommandContext(b.Context(), path, "restore", "--yes", "--objects", objects, "--data", filepath.Join(dir, "data"), "--json")
	run.Env = append(os.Environ(), o.Env()...)
	var log bytes.Buffer
	run.Stderr = &log
	if err := run.Run(); err != nil {
		b.Fatalf("%v\n%s", err, &log)
	}
	restored := time.Since(start)
	p := startServer(b, dir, o.Env(), "--objects", objects, "--wal-budget", "64MiB")
	defer p.Kill()
	read := 0
	for _, err := range p.client(b).Read(b.Context(), "bench/long", sdk.FromStart(), sdk.Limit(1)) {
		if err != nil {
			b.Fatal(err)
		}
		read++
	}
	took := time.Since(start)
	found := waited.FindSubmatch(log.Bytes())
	if read != 1 || found == nil {
		b.Fatalf("%d records\n%s", read, &log)
	}
	window, err := time.ParseDuration(string(found[1]))
	if err != nil {
		b.Fatal(err)
	}
	b.Logf("the command took %.2f s, %.2f s of it waiting", restored.Seconds(), window.Seconds())
	return took - window
}

// fetch lists what a restore lists, twice as that does (once while it waits, once to rely on
// it), and gets each shard's newest manifest.
func (o *objects) fetch(b *testing.B, streams int) time.Duration {
	start := time.Now()
	for _, folder := range []string{"claims/", "snapshots/", "tombstones/", "manifests/", "snapshots/", "tombstones/"} {
		o.list(b, folder)
	}
	newest := map[string]string{}
	for _, info := range o.list(b, "manifests/") {
		if filepath.Ext(filepath.Base(info.Key[:len(info.Key)-len(".json")])) == "" { // no index object
			newest[filepath.Dir(info.Key)] = info.Key
		}
	}
	if len(newest) != streams+1 {
		b.Fatalf("%d shards, of %d", len(newest), streams+1)
	}
	var getting errgroup.Group
	getting.SetLimit(32)
	for _, key := range newest {
		getting.Go(func() error {
			body, err := o.client.GetObject(b.Context(), bucketName, key, miniogo.GetObjectOptions{})
			if err != nil {
				return err
			}
			defer body.Close()
			_, err = discard(body)
			return err
		})
	}
	if err := getting.Wait(); err != nil {
		b.Fatal(err)
	}
	return time.Since(start)
}
