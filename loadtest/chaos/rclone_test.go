//go:build system

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	miniogo "github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/store/minio"
	"github.com/varve-io/varve/infra/testkit/conda"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// A sync tool lists the folders of a bucket at different times. So its copy has either roots and
// manifests that name missing objects, or packs and segments that nothing names.
func TestRestoreFromRcloneSyncOfALiveBucket(t *testing.T) {
	for name, late := range map[string][]string{
		"metadata is newer": {"roots/", "manifests/"},
		"records are newer": {"packs/", "streams/"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), 3*cluster.Patience)
			defer cancel()
			s, err := minio.Start(ctx, minio.Options{Dir: t.TempDir()})
			must(t, err)
			t.Cleanup(s.Kill)
			must(t, errors.Join(s.MakeBucket(ctx, bucket), s.MakeBucket(ctx, syncedBucket)))
			syncUnderLoad(ctx, t, s, late)
			held := recordsInCopy(ctx, t, s)

			c, client := brokerOn(t, s, syncedBucket)
			out, err := c.Restore(ctx, "--accept-loss") // The metadata may name records that were never copied.
			must(t, err)
			repaired, _, err := c.Brokers[0].Command(ctx, "cluster", "repair", "--yes", "--server", c.Servers)
			must(t, err)
			t.Logf("the copy holds %d records\n%s%s", len(held), out, repaired)
			for i := range syncedStreams {
				if !held[label(i, 0)] {
					t.Errorf("the copy lacks %s, which was archived before the sync", label(i, 0))
				}
				for r, err := range client.Read(ctx, smallName(i), sdk.FromStart()) {
					must(t, err)
					if want := syncedValue(i, r.Offset); string(r.Value) != want {
						t.Fatalf("read %.40q, want %.40q", r.Value, want)
					}
					delete(held, label(i, r.Offset))
				}
			}
			if len(held) > 0 {
				t.Errorf("the restored cluster lacks %d records of the copy: %v", len(held), slices.Sorted(maps.Keys(held)))
			}
		})
	}
}

const syncedBucket, syncedStreams = "synced", 12

// label begins each record, so that it can be found in an object without Varve's decoders.
func label(stream int, offset uint64) string { return fmt.Sprintf("<record %d of %d>", offset, stream) }

var anyLabel = regexp.MustCompile(`<record \d+ of \d+>`)

// syncedValue gives stream 0 only segments, stream 1 segments and slices in turn, and the others only slices.
func syncedValue(stream int, offset uint64) string {
	if stream == 0 || stream == 1 && offset%2 == 0 {
		return label(stream, offset) + strings.Repeat("x", largeRecord)
	}
	return label(stream, offset)
}

// brokerOn returns a broker that does not run yet, and its client. Its compactor runs every second.
func brokerOn(t *testing.T, s *minio.Server, bucket string) (*cluster.Cluster, *sdk.Client) {
	setting := cluster.Plain(cluster.Binary(t), t.TempDir(), 1, cluster.SmallLogFiles,
		"--auto-create", "--sweep-interval=100ms", "--shared-below", fmt.Sprint(largeRecord))
	setting.Objects, setting.Env = s.URL(bucket, prefix), s.Env()
	c := cluster.ForTest(t, setting)
	client, err := cluster.Dial(c.Servers)
	must(t, err)
	t.Cleanup(func() { must(t, abort(client)) })
	return c, client
}

// vanished matches rclone's error for an object that the broker deleted after it was listed.
var vanished = regexp.MustCompile(`Failed to copy: failed to open source object: .*(StatusCode: 404|object not found)`)

// syncUnderLoad runs a broker and syncs its bucket. The listings of the late folders are delayed
// until the compactor has published two more roots.
func syncUnderLoad(ctx context.Context, t *testing.T, s *minio.Server, late []string) {
	rclone, err := conda.Rclone().Find()
	must(t, err)
	c, client := brokerOn(t, s, bucket)
	must(t, c.Start(ctx))
	defer c.Kill()
	must(t, appendToAll(ctx, client, 0))

	compacted := sync.OnceValue(func() error { return awaitRoots(ctx, s, 2) })
	endpoint, err := url.Parse(s.Endpoint())
	must(t, err)
	proxy := httputil.NewSingleHostReverseProxy(endpoint)
	var delayed sync.Map
	source := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if folder := strings.TrimPrefix(r.URL.Query().Get("prefix"), prefix+"/"); slices.Contains(late, folder) {
			delayed.Store(folder, compacted())
		}
		proxy.ServeHTTP(w, r)
	}))
	defer source.Close()

	syncing, synced := context.WithCancel(ctx)
	var load errgroup.Group
	load.Go(func() (err error) {
		for offset := uint64(1); err == nil && syncing.Err() == nil; offset++ {
			err = appendToAll(ctx, client, offset)
		}
		return err
	})
	err = awaitRoots(ctx, s, 1)
	from := strings.Replace(s.RcloneRemote(bucket), s.Endpoint(), source.URL, 1)
	command := exec.CommandContext(ctx, rclone, "sync", "--config=", "--retries=1", from, s.RcloneRemote(syncedBucket))
	command.Env = []string{} // The user's settings do not apply.
	out, syncErr := command.CombinedOutput()
	synced()
	if failed := strings.Count(string(out), "Failed to copy"); failed > 0 && failed == len(vanished.FindAll(out, -1)) {
		syncErr = nil
	}
	if err := errors.Join(err, syncErr, load.Wait()); err != nil {
		t.Fatalf("rclone sync under load: %v\n%s", err, out)
	}
	for _, folder := range late {
		if err, ok := delayed.Load(folder); !ok || err != nil {
			t.Fatalf("rclone did not list %s after the compactor's rounds: %v", folder, err)
		}
	}
}

// appendToAll archives the record of an offset in every stream.
func appendToAll(ctx context.Context, c *sdk.Client, offset uint64) error {
	var appends errgroup.Group
	for i := range syncedStreams {
		appends.Go(func() error {
			records := []sdk.Record{{Value: []byte(syncedValue(i, offset))}}
			_, err := c.Append(ctx, smallName(i), records, sdk.AppendOptions{Ack: sdk.AckArchive})
			return err
		})
	}
	return appends.Wait()
}

// awaitRoots waits until the newest root has changed n times.
func awaitRoots(ctx context.Context, s *minio.Server, n int) error {
	for seen := map[string]bool{}; len(seen) <= n; {
		root, err := lastKey(ctx, s, "roots/")
		if err = errors.Join(err, cluster.Sleep(ctx, 50*time.Millisecond)); err != nil {
			return fmt.Errorf("wait for the compactor: %w", err)
		}
		seen[root] = true
	}
	return nil
}

// recordsInCopy returns the labels in all objects of the copy.
func recordsInCopy(ctx context.Context, t *testing.T, s *minio.Server) map[string]bool {
	c, err := s.Client()
	must(t, err)
	held := map[string]bool{}
	for info := range c.ListObjects(ctx, syncedBucket, miniogo.ListObjectsOptions{Recursive: true}) {
		must(t, info.Err)
		object, err := c.GetObject(ctx, syncedBucket, info.Key, miniogo.GetObjectOptions{})
		must(t, err)
		data, err := io.ReadAll(object)
		must(t, errors.Join(err, object.Close()))
		for _, found := range anyLabel.FindAll(data, -1) {
			held[string(found)] = true
		}
	}
	return held
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
