package gc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// tryCollect runs the collector once and returns how many objects left the bucket.
func (l *leader) tryCollect() (deleted int, err error) {
	before := len(l.keys(""))
	err = l.collector.Collect(l.t.Context(), l.row.ID)
	return before - len(l.keys("")), err
}

func (l *leader) collect() (deleted int) {
	l.t.Helper()
	deleted, err := l.tryCollect()
	must(l.t, err)
	return deleted
}

func (l *leader) wantDeleted(want int) {
	l.t.Helper()
	if got := l.collect(); got != want {
		l.t.Fatalf("the collector deleted %d objects, want %d", got, want)
	}
}

// wantFailed runs the collector once and expects the bucket to refuse some deletes.
func (l *leader) wantFailed(failed, deleted int) {
	l.t.Helper()
	got, err := l.tryCollect()
	var refused *bucket.DeleteError
	if !errors.As(err, &refused) || l.queued() != failed || got != deleted {
		l.t.Fatalf("%d objects deleted and %d still queued (error %v), want %d and %d after a failed delete",
			got, l.queued(), err, deleted, failed)
	}
}

func (l *leader) queued() int {
	objects, _ := l.collector.queue.size()
	return objects
}

// wantWaiting expects objects to be in the bucket, although the collector knows that they are garbage.
func (l *leader) wantWaiting(keys ...string) {
	l.t.Helper()
	l.wantPresent(keys...)
	queued := dueKeys(l.collector.queue, time.Now().Add(l.store.Grace()))
	for _, key := range keys {
		if !slices.Contains(queued, key) {
			l.t.Fatalf("queued objects = %q, want %s among them", queued, key)
		}
	}
}

// find returns one page of a scan, with the counts that the collector does not keep.
func (l *leader) find(limit int, after string) (tiering.Findings, tiering.SweepResult) {
	l.t.Helper()
	found, counts, err := l.store.FindGarbage(l.t.Context(), tiering.SweepRequest{
		Shard: l.row.ID, Lineage: l.row.Lineage, Limit: limit, After: after,
		Authority: func(ctx context.Context) (tiering.Authority, error) {
			a, err := l.Authority(ctx, l.row)
			if err == nil {
				a.Pins, err = l.Pins(ctx, nil, l.row.ID.Stream, l.row.ID.Incarnation)
			}
			return a, err
		},
	})
	must(l.t, err)
	return found, counts
}

// put stores an empty object and returns its key.
func (l *leader) put(key string) string {
	_, err := l.objects.Put(l.t.Context(), key, bucket.Body{}, bucket.PutOptions{})
	must(l.t, err)
	return key
}

// putUnnamed stores n segments that no mark names, and returns their keys.
func (l *leader) putUnnamed(n int, shard meta.ShardID, t Term) (keys []string) {
	for i := range n {
		k := tiering.SegmentKey{Shard: shard, Lineage: t.Lineage, Epoch: t.Epoch, Base: meta.LSN(i + 1), ID: uuid.UUID{1}}
		keys = append(keys, l.put(k.String()))
	}
	return keys
}

func (l *leader) keys(prefix string) (keys []string) {
	for info, err := range l.objects.List(l.t.Context(), prefix, "") {
		must(l.t, err)
		keys = append(keys, info.Key)
	}
	return keys
}

func (l *leader) has(key string) bool {
	_, err := l.objects.Head(l.t.Context(), key)
	return err == nil
}

func (l *leader) wantPresent(keys ...string) {
	l.t.Helper()
	for _, key := range keys {
		if !l.has(key) {
			l.t.Fatalf("%s was deleted, want it kept", key)
		}
	}
}

// wantSegments expects the bucket to hold exactly these segments.
func (l *leader) wantSegments(keys ...string) {
	l.t.Helper()
	if got := l.keys("streams/"); !slices.Equal(got, slices.Sorted(slices.Values(keys))) {
		l.t.Fatalf("segments = %q, want %q", got, keys)
	}
}

func (l *leader) wantManifests(want int) {
	l.t.Helper()
	if got := l.keys("manifests/"); len(got) != want {
		l.t.Fatalf("manifests and index objects = %q, want %d", got, want)
	}
}

// read reads from an offset to the end of the archive, and closes the reader.
func (l *leader) read(r *tiering.Reader, from meta.Offset, pageBytes int) (entries []entry.Entry, err error) {
	defer r.Close()
	for {
		page, err := r.Read(l.t.Context(), from, pageBytes)
		entries = append(entries, page.Entries...)
		if err != nil || page.End {
			return entries, err
		}
		if page.Next <= from {
			return nil, fmt.Errorf("the page at offset %d ends at %d, want progress", from, page.Next)
		}
		from = page.Next
	}
}

func (l *leader) reader() *tiering.Reader { return l.store.NewReader(l.manifest, l.newest) }

// wantReadable compares the archive with the log.
func (l *leader) wantReadable() {
	l.t.Helper()
	want := slices.DeleteFunc(slices.Clone(l.log[:l.markPayload.End-1]), func(e entry.Entry) bool {
		return e.Kind != entry.Batch || e.Offset+2 <= l.start
	})
	same := func(a, b entry.Entry) bool { return a.Header == b.Header && bytes.Equal(a.Payload, b.Payload) }
	for _, pageBytes := range []int{1, 700, 1 << 20} {
		if got, err := l.read(l.reader(), l.start, pageBytes); err != nil || !slices.EqualFunc(got, want, same) {
			l.t.Fatalf("read %d batches (error %v), want the %d of the log", len(got), err, len(want))
		}
	}
}

// contents is a copy of a bucket, which fsck can read.
type contents map[string][]byte

func (c contents) List(_ context.Context, prefix string) iter.Seq2[bucket.Info, error] {
	return func(yield func(bucket.Info, error) bool) {
		for _, key := range slices.Sorted(maps.Keys(c)) {
			if strings.HasPrefix(key, prefix) && !yield(bucket.Info{Key: key, Size: int64(len(c[key]))}, nil) {
				return
			}
		}
	}
}

func (c contents) Read(_ context.Context, key string, to io.Writer) error {
	data, ok := c[key]
	if !ok {
		return bucket.ErrNotExist
	}
	_, err := to.Write(data)
	return err
}

func (l *leader) contents() contents {
	c := contents{}
	for _, key := range l.keys("") {
		data, _, err := l.objects.Load(l.t.Context(), key, 1<<30)
		must(l.t, err)
		c[key] = data
	}
	return c
}

// audit expects fsck to find no damage, and returns the objects that no manifest in use names.
func (l *leader) audit(c contents) (loose []string) {
	l.t.Helper()
	report, err := tiering.Fsck(l.t.Context(), c, tiering.FsckOptions{})
	must(l.t, err)
	for _, f := range report.Findings {
		if f.Fault != tiering.FaultOrphan {
			l.t.Fatalf("fsck found %v, want no damage", f)
		}
		loose = append(loose, f.Key)
	}
	return append(loose, report.Loose...)
}

func isIndex(key string) bool    { return strings.HasSuffix(key, ".index.json") }
func isManifest(key string) bool { return strings.HasPrefix(key, "manifests/") && !isIndex(key) }
