//go:build minio

package tiering

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	miniogo "github.com/minio/minio-go/v7"

	"github.com/varve-io/varve/infra/store/minio"
	"github.com/varve-io/varve/infra/testkit/loopback"
	launch "github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/tiering/pack"
)

// real is the varve binary with its server and MinIO, as processes of their own.
type real struct {
	t      *testing.T
	ctx    context.Context
	server *launch.Broker
}

// newReal prepares the server, and starts the MinIO that it keeps everything in, below p/ in
// the bucket varve. The client shares nothing with it.
func newReal(t *testing.T) (*real, *miniogo.Client) {
	dir := t.TempDir()
	store, err := minio.Start(t.Context(), minio.Options{Dir: filepath.Join(dir, "minio")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(store.Kill)
	if err := store.MakeBucket(t.Context(), "varve"); err != nil {
		t.Fatal(err)
	}
	client, err := store.Client()
	if err != nil {
		t.Fatal(err)
	}
	address, err := loopback.Hold()
	if err != nil {
		t.Fatal(err)
	}
	r := &real{t: t, server: launch.Single(launch.Binary(t), address, filepath.Join(dir, "log"),
		"--data", filepath.Join(dir, "data"), "--objects", store.URL("varve", "p"),
		"--segment-age", "1s", "--sweep-interval", "100ms", "--sweep-grace", "1ms", "--wal-budget", "64MiB")}
	r.server.Options.Env = []string{"AWS_ACCESS_KEY_ID=" + store.AccessKey(), "AWS_SECRET_ACCESS_KEY=" + store.SecretKey()}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	r.ctx = ctx
	return r, client
}

func (r *real) start() {
	r.t.Helper()
	if err := r.server.Up(r.ctx); err != nil {
		r.t.Fatal(err)
	}
}

func (r *real) kill() { r.server.Kill() }

// until polls for what other processes do; it fails when ctx or the server ends.
func (r *real) until(what string, ok func() bool) {
	r.t.Helper()
	for !ok() {
		select {
		case <-time.After(250 * time.Millisecond):
			continue
		case <-r.server.Done():
		case <-r.ctx.Done():
			r.kill()
		}
		r.t.Fatalf("never: %s\n%s", what, r.server.Output())
	}
}

func (r *real) run(stdin string, args ...string) string {
	r.t.Helper()
	c := exec.CommandContext(r.ctx, r.server.Options.Binary, append(args, "--server", r.server.Options.Address)...)
	c.Stdin = strings.NewReader(stdin)
	out, err := c.CombinedOutput()
	if err != nil {
		r.t.Fatalf("varve %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

func lines(stream string, from, to int) string {
	var b strings.Builder
	for i := from; i < to; i++ {
		fmt.Fprintf(&b, "%s record %d %s\n", stream, i, strings.Repeat("x", i%400))
	}
	return b.String()
}

// Rows: T1, T7, N5
// What a real server leaves in a real bucket, over kills, trims, a delete and a
// recreate: a client and a checker that share nothing with the Store find every
// manifest true to the last byte, nothing that no manifest names once the sweeps are
// through, and nothing of the deleted incarnation. All that was acknowledged reads.
func TestT1_ARealServersBucketUnderAudit(t *testing.T) {
	t.Parallel()
	t.Run("segments", func(t *testing.T) { auditRealServer(t, "0") })
	t.Run("packs", func(t *testing.T) { auditRealServer(t, "8MiB") })
}

func auditRealServer(t *testing.T, sharedBelow string) {
	t.Parallel()
	r, client := newReal(t)
	r.server.AddFlags("--shared-below", sharedBelow)
	ctx := r.ctx
	r.start()
	defer func() { r.kill() }()
	r.run("", "namespace", "create", "logs")
	streams := []string{"logs/a", "logs/a/b", "logs/gone"}
	for _, s := range streams {
		r.run("", "stream", "create", s, "--shards", "1")
	}
	const rounds, each = 8, 120
	for i := range rounds {
		for _, s := range streams {
			r.run(lines(s, i*each, (i+1)*each), "append", s, "--ack", "archive")
		}
		switch i {
		case 2, 5:
			r.kill() // mid-sweep, or whatever it does
			r.start()
		case 3:
			r.run("", "trim", "logs/a", fmt.Sprint(each+each/2))
		case 6:
			r.run("", "stream", "delete", "logs/gone", "--yes")
			r.run("", "stream", "create", "logs/gone", "--shards", "1")
			r.run(lines("logs/gone", 0, (i+1)*each), "append", "logs/gone", "--ack", "archive")
		}
	}
	kept := 0
	for _, s := range streams {
		first := 0
		if s == "logs/a" {
			first = each + each/2
		}
		kept += len(lines(s, first, rounds*each))
		if got := r.run("", "read", s, "--from", "start"); got != lines(s, first, rounds*each) {
			t.Errorf("%s: %d bytes read, want %d", s, len(got), len(lines(s, first, rounds*each)))
		}
	}
	var last objects
	var before []string
	r.until("a bucket without garbage", func() bool {
		var err error
		if last, err = downloadAll(ctx, client, "varve", "p/"); err != nil {
			t.Fatal(err)
		}
		// What is swept between the download of a manifest and that of its segments looks
		// like a fault once; what is one stays.
		a := newAudit(t, last)
		if len(a.faults) > 0 && slices.Equal(a.faults, before) {
			t.Fatalf("%q", a.faults)
		}
		before = a.faults
		return len(a.faults)+len(a.loose)+a.deleted == 0
	})
	// Bytes, not objects: how many of those there are hangs on what was merged.
	incarnations, missing := make(map[string]bool), kept
	for key, object := range last {
		if k, err := ParseSegmentKey(key); err == nil {
			incarnations[fmt.Sprint(k.Shard)] = true
			missing -= len(object)
		}
		if k, err := pack.ParseKey(key); err == nil && k.Kind.IsPack() {
			for _, e := range pack.Inspect(k, object).Entries {
				incarnations[fmt.Sprint(e.Shard)] = true
				missing -= int(e.RecordBytes())
			}
		}
	}
	if len(incarnations) != len(streams) || missing > 0 {
		t.Fatalf("%v, %d bytes too few", incarnations, missing)
	}
}
