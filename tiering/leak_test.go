//go:build minio

package tiering

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	miniogo "github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
)

var litterObjects = flag.Int("litter", 1100, "how many objects a deleted stream has in MinIO; a page lists 1,000")

// left lists what is in the bucket, but for claims, tombstones and the journal: the keys, and the
// uploads that nobody finished.
func (r *real) left(c *miniogo.Client) (keys, uploads []string) {
	r.t.Helper()
	for o := range c.ListObjects(r.ctx, "varve", miniogo.ListObjectsOptions{Recursive: true}) {
		if o.Err != nil {
			r.t.Fatal(o.Err)
		}
		if !strings.HasPrefix(o.Key, "p/claims/") && !strings.HasPrefix(o.Key, "p/tombstones/") && !strings.HasPrefix(o.Key, "p/journal/") &&
			!strings.HasPrefix(o.Key, "p/owners/") {
			keys = append(keys, o.Key)
		}
	}
	for u := range c.ListIncompleteUploads(r.ctx, "varve", "", true) {
		if u.Err != nil {
			r.t.Fatal(u.Err)
		}
		uploads = append(uploads, u.Key)
	}
	return keys, uploads
}

// Rows: N5. B45, B46 and B102 of the public failures.
// Of deleted streams nothing is left in a real bucket, however often the server is killed
// while it uploads and while it deletes: not of more objects than a listing's
// page or a delete's batch, and not of uploads that a kill cut off, once a day has passed.
func TestN5_NothingIsLeftOfDeletedStreams(t *testing.T) {
	t.Parallel()
	r, client := newReal(t)
	clock := filepath.Join(t.TempDir(), "clock")
	r.server.AddFlags("--test-clock", clock, "--shared-below", "0")
	r.start()
	defer func() { r.kill() }()
	r.run("", "namespace", "create", "logs")
	streams := []string{"logs/many", "logs/few"}
	for i := range 8 {
		for _, s := range streams {
			if i == 0 {
				r.run("", "stream", "create", s, "--shards", "1")
			}
			r.run(lines(s, i*10, i*10+10), "append", s)
		}
		if i%3 == 1 {
			time.Sleep(time.Duration(i) * 200 * time.Millisecond) // into an upload, or near
			r.kill()
			r.start()
		}
	}
	r.run(lines("logs/many", 0, 1), "append", "logs/many", "--ack", "archive")
	r.run(lines("logs/few", 0, 1), "append", "logs/few", "--ack", "archive")
	r.litter(client)
	for _, s := range streams {
		r.run("", "stream", "delete", s, "--yes")
	}
	for range 3 {
		time.Sleep(100 * time.Millisecond) // into a sweep
		r.kill()
		r.start()
	}
	var keys, uploads []string
	r.until("no object is left", func() bool {
		keys, uploads = r.left(client)
		return len(keys) == 0
	})
	if len(uploads) == 0 {
		t.Fatal("uploads that may be under way were taken away")
	}
	if err := os.WriteFile(clock, []byte("25h"), 0o600); err != nil {
		t.Fatal(err)
	}
	r.kill()
	r.start()
	r.until("no upload is left", func() bool {
		keys, uploads = r.left(client)
		return len(keys)+len(uploads) == 0
	})
}

// litter makes a shard's folder one of many objects and some unfinished uploads, as
// months of work and killed servers leave it.
func (r *real) litter(c *miniogo.Client) {
	r.t.Helper()
	keys, _ := r.left(c)
	var k SegmentKey
	for _, key := range keys {
		if found, err := ParseSegmentKey(strings.TrimPrefix(key, "p/")); err == nil && found.Shard.Stream.Name == "many" {
			k = found
		}
	}
	if k.Base == 0 {
		r.t.Fatalf("logs/many has no segment among %q", keys)
	}
	core := miniogo.Core{Client: c}
	var putting errgroup.Group
	putting.SetLimit(32)
	objects := *litterObjects
	if testing.Short() {
		objects = 100
	}
	for i := range objects {
		of := k
		of.Base, of.ID = k.Base+meta.LSN(i), uuid.New()
		key := "p/" + of.String()
		putting.Go(func() error {
			if i%1000 == 0 {
				id, err := core.NewMultipartUpload(r.ctx, "varve", key, miniogo.PutObjectOptions{})
				if err == nil {
					_, err = core.PutObjectPart(r.ctx, "varve", key, id, 1, bytes.NewReader([]byte("part")), 4, miniogo.PutObjectPartOptions{})
				}
				return err
			}
			_, err := c.PutObject(r.ctx, "varve", key, strings.NewReader(fmt.Sprint(i)), int64(len(fmt.Sprint(i))), miniogo.PutObjectOptions{})
			return err
		})
	}
	if err := putting.Wait(); err != nil {
		r.t.Fatal(err)
	}
}
