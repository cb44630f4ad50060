package gc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"iter"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
	"github.com/varve-io/varve/tiering/segment"
)

// A leader is the simplest broker that a collector can work for. It leads one shard, keeps the log
// in a slice, and archives one step at a time. It must be used in a synctest bubble.
type leader struct {
	emptyHost
	t         *testing.T
	objects   bucket.Bucket
	bucket    *fault.Bucket // The store reaches the objects through it.
	catalog   *catalog.Catalog
	options   tiering.Options // They take effect at the next restart.
	store     *tiering.Store
	collector *Collector

	row         catalog.ShardRow
	log         []entry.Entry
	vector      meta.Vector
	start, next meta.Offset
	markHead    entry.Header // The newest archive mark, which may have no manifest yet.
	markPayload entry.MarkPayload
	manifest    *tiering.Manifest // The newest one that is written.
	pins        []*tiering.Manifest

	notify bool                           // The collector hears of each manifest. Otherwise only its scans find garbage.
	amend  func(*tiering.Authority) error // If set, it changes what the log tells the collector.
}

var self = meta.Member{Broker: "a", Storage: meta.StorageID{1}}

// withLeader runs a test with a new leader. Unless the options set a grace, there is none.
func withLeader(t *testing.T, options tiering.Options, test func(*testing.T, *leader)) {
	synctest.Test(t, func(t *testing.T) {
		l := &leader{t: t, objects: cmp.Or[bucket.Bucket](options.Bucket, mem.New("test")), options: options}
		l.bucket = fault.New(l.objects)
		kv := memkv.New(memkv.Options{})
		cluster := catalog.Cluster{ID: meta.ClusterID{1}, Level: catalog.Level, Generation: 2}
		_, err := catalog.Initialize(t.Context(), kv, cluster)
		must(t, err)
		l.catalog, err = catalog.Open(t.Context(), kv, catalog.Options{})
		must(t, err)
		_, err = l.catalog.Namespaces().Create(t.Context(), "logs", catalog.NamespaceConfig{}, "")
		must(t, err)
		name := meta.StreamName{Namespace: "logs", Name: "app/events"}
		stream, _, err := l.catalog.Streams().Create(t.Context(), catalog.CreateStream{Name: name, Shards: 1})
		must(t, err)
		l.row, err = l.catalog.Shard(t.Context(), stream.Shard(0))
		must(t, err)

		l.options.Bucket, l.options.Cluster = l.bucket, cluster.ID
		l.options.BlockSize, l.options.Grace = 1000, cmp.Or(options.Grace, -1)
		l.markPayload.End = 1
		l.restart()
		l.openEpoch(l.catalog.Shards().Grant(t.Context(), l.row, self, 1, []meta.Member{self}))
		test(t, l)
	})
}

func (l *leader) Shard(meta.ShardID) Shard   { return l }
func (l *leader) Serving() bool              { return true }
func (l *leader) Lead(context.Context) error { return nil }
func (l *leader) LastMark() meta.LSN         { return l.markHead.LSN }

func (l *leader) Authority(context.Context, catalog.ShardRow) (a tiering.Authority, err error) {
	a = tiering.Authority{Through: l.row.Epoch - 1, Manifest: l.manifest}
	if ref := l.markPayload.Segment; ref != nil && (l.manifest == nil || l.manifest.Mark < l.markHead.LSN) {
		a.Marked = func(key string) bool { return key == ref.Key }
	}
	if l.amend != nil {
		err = l.amend(&a)
	}
	return a, err
}

func (l *leader) Pins(context.Context, []catalog.SnapshotRow, meta.StreamName, meta.Incarnation) ([]tiering.Pin, error) {
	var pins []tiering.Pin
	for _, m := range l.pins {
		pins = append(pins, tiering.Pin{Shard: m.Shard, ID: m.ID()})
	}
	return pins, nil
}

// believe makes the log name an older manifest than the bucket has, or none.
func (l *leader) believe(m *tiering.Manifest) {
	l.amend = func(a *tiering.Authority) error {
		a.Manifest = m
		return nil
	}
}

// restart replaces the store and the collector, which lose everything that they held in memory.
func (l *leader) restart() {
	store, err := tiering.New(l.options)
	must(l.t, err)
	l.t.Cleanup(func() { must(l.t, store.Close()) })
	_, err = store.Ownership().Claim(l.t.Context(), tiering.ClaimOptions{Level: 1})
	must(l.t, err)
	l.store = store
	l.collector = New(Options{
		Host: l, Catalog: l.catalog, Store: store, Broker: self.Broker, Boot: 1, Interval: time.Minute,
		Now: time.Now, Logger: slog.New(slog.DiscardHandler),
	})
}

// elect opens the next epoch.
func (l *leader) elect() { l.openEpoch(l.catalog.Shards().Grant(l.t.Context(), l.row, self, 1, nil)) }

// abandon opens the next lineage, which continues from the newest manifest.
func (l *leader) abandon() {
	l.openEpoch(l.catalog.Shards().Abandon(l.t.Context(), l.row, catalog.Abandonment{Survivor: self, Boot: 1}))
}

func (l *leader) openEpoch(row catalog.ShardRow, err error) {
	must(l.t, err)
	l.row = row
	head := l.commit(entry.Open, entry.OpenPayload{Leader: self}.Encode())
	l.vector = append(l.vector, meta.EpochStart{Epoch: row.Epoch, LSN: head.LSN})
	l.collector.EpochOpened(row.ID, termOf(row), row.Epoch == 1)
}

func (l *leader) commit(kind entry.Kind, payload []byte) entry.Header {
	lsn := meta.LSN(len(l.log) + 1)
	head := entry.Header{
		Kind: kind, Level: 1, Lineage: l.row.Lineage, Epoch: l.row.Epoch, LSN: lsn, Offset: l.next, Time: meta.Micros(lsn),
	}
	l.log = append(l.log, entry.Entry{Header: head, Payload: payload})
	return head
}

// append commits n batches of two records each. The store reads only these fields of a batch.
func (l *leader) append(n int) {
	for range n {
		batch := bytes.Repeat([]byte{byte(l.next)}, 300)
		clear(batch[:61])
		binary.BigEndian.PutUint64(batch, uint64(l.next))
		batch[16] = 2                             // the format version
		binary.BigEndian.PutUint32(batch[23:], 1) // the last offset delta
		l.commit(entry.Batch, batch)
		l.next += 2
	}
}

// seal returns the entries that no mark covers.
func (l *leader) seal() tiering.Sealed {
	entries := l.log[l.markPayload.End-1:]
	return tiering.Sealed{
		Identity: segment.Identity{
			Shard: l.row.ID, Level: 1, Lineage: l.row.Lineage, Epoch: l.row.Epoch,
			FirstLSN: l.markPayload.End, NextLSN: meta.LSN(len(l.log) + 1),
		},
		Vector: l.vector,
		State:  []byte("state"),
		Entries: func(context.Context) iter.Seq2[entry.Entry, error] {
			return func(yield func(entry.Entry, error) bool) {
				for _, e := range entries {
					if !yield(e, nil) {
						return
					}
				}
			}
		},
	}
}

// upload appends n batches and uploads all entries that no mark covers.
func (l *leader) upload(n int) *meta.SegmentRef {
	l.append(n)
	ref, err := l.store.UploadSegment(l.t.Context(), l.seal())
	must(l.t, err)
	return &ref
}

// mark commits an archive mark. Without a segment it only moves the start offset. With inputs it is a merge.
func (l *leader) mark(ref *meta.SegmentRef, inputs ...meta.SegmentRef) {
	p := entry.MarkPayload{
		Start: l.markPayload.End, End: l.markPayload.End, Parent: l.markHead.LSN, StartOffset: l.start,
		Level: 1, Row: []byte("row"), State: []byte("state"), Segment: ref,
	}
	if ref != nil && len(inputs) == 0 {
		p.End = ref.NextLSN
	}
	for _, in := range inputs {
		p.Inputs = append(p.Inputs, in.Key)
	}
	l.markHead, l.markPayload = l.commit(entry.Mark, p.Encode()), p
}

// step builds the manifest of the newest mark.
func (l *leader) step() *tiering.Step {
	step, err := l.store.Next(l.t.Context(), l.row.ID, l.manifest, l.markHead, &l.markPayload, l.vector)
	must(l.t, err)
	return step
}

// write puts the manifest of the newest mark and confirms it.
func (l *leader) write() {
	step := l.step()
	must(l.t, l.store.PutManifest(l.t.Context(), step))
	if l.notify {
		l.collector.ManifestWritten(l.t.Context(), termOf(l.row), l.manifest, step.Manifest)
	}
	l.manifest = step.Manifest
	l.commit(entry.Confirm, entry.ConfirmPayload{Mark: l.manifest.Mark}.Encode())
}

// archive adds segments of some batches each, and returns their keys.
func (l *leader) archive(segments, batches int) (keys []string) {
	for range segments {
		ref := l.upload(batches)
		l.mark(ref)
		l.write()
		keys = append(keys, ref.Key)
	}
	return keys
}

// trim moves the start offset and writes a manifest, even if the offset is the same.
func (l *leader) trim(to meta.Offset) {
	l.start = to
	l.mark(nil)
	l.write()
}

func (l *leader) newest(ctx context.Context) (*tiering.Manifest, error) {
	return l.store.Newest(ctx, l.row.ID, l.row.Lineage, tiering.ManifestID{})
}
