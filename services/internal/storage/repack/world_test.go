package repack

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/catalog/catalogtest"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

const interval = 10 * time.Minute

var (
	cluster = meta.ClusterID{1}
	codec   batch.Codec
)

// world is a bucket and a catalog, with a leader that uploads slices. It remembers what must be
// readable. Its methods run in a synctest bubble.
type world struct {
	testing.TB
	bucket  bucket.Bucket
	kv      *memkv.Store
	catalog *catalog.Catalog
	leader  *tiering.Store
	shards  []*shard

	mu      sync.Mutex
	omitted []string // listings leave out the keys that contain one of these
	pins    map[meta.ShardID][]plan.Pin
	pinsErr error
}

// shard is the leader's knowledge of a shard. Each mark archives one record.
type shard struct {
	id          meta.ShardID
	lineage     meta.Lineage
	last        pack.MarkID
	start, next meta.Offset
	deleted     bool
}

func (s *shard) record(o meta.Offset) string {
	return fmt.Sprintf("<%s#%d@%d>", s.id.Stream.Name, s.id.Incarnation, o)
}

func (s *shard) marker() string { return fmt.Sprintf("<%s#%d@", s.id.Stream.Name, s.id.Incarnation) }

func stateAt(id pack.MarkID) []byte { return fmt.Appendf(nil, "state %v", id) }

func inWorld(t *testing.T, test func(*world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(newWorld(t, mem.New("test"))) })
}

func newWorld(t testing.TB, b bucket.Bucket) *world {
	w := &world{TB: t, bucket: b, kv: memkv.New(memkv.Options{}), pins: map[meta.ShardID][]plan.Pin{}}
	t.Cleanup(func() { _ = w.kv.Close() })
	_, err := catalog.Initialize(t.Context(), w.kv, catalog.Cluster{ID: cluster, Level: catalog.Level, Generation: 1})
	w.must(err)
	w.catalog, err = catalog.Open(t.Context(), w.kv, catalog.Options{})
	w.must(err)
	_, err = w.catalog.Namespaces().Create(t.Context(), "logs", catalog.NamespaceConfig{}, "")
	w.must(err)
	w.leader = w.store(w.bucket)
	return w
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// store returns a new store that holds the cluster's claim.
func (w *world) store(b bucket.Bucket) *tiering.Store {
	w.Helper()
	s, err := tiering.New(tiering.Options{Bucket: b, Cluster: cluster, FetchFor: time.Second})
	w.must(err)
	w.Cleanup(func() { _ = s.Close() })
	_, err = s.Ownership().Claim(w.Context(), tiering.ClaimOptions{Level: 1})
	w.must(err)
	return s
}

func (w *world) create(name string) *shard {
	w.Helper()
	row, _, err := w.catalog.Streams().Create(w.Context(), catalog.CreateStream{Name: meta.StreamName{Namespace: "logs", Name: name}})
	w.must(err)
	s := &shard{id: row.Shard(0), lineage: meta.NewLineage(1, 0)}
	w.shards = append(w.shards, s)
	return s
}

// delete deletes a stream as the broker and its garbage collection do.
func (w *world) delete(s *shard, whole bool) {
	w.Helper()
	gone, err := w.catalog.Streams().Delete(w.Context(), s.id.Stream, s.id.Incarnation)
	w.must(err)
	w.must(w.leader.Tombstones().Put(w.Context(), gone.Tombstone))
	w.must(w.catalog.PackPurges().Note(w.Context(), catalog.Purge{Stream: s.id.Stream, Incarnation: s.id.Incarnation, Whole: whole}))
	s.deleted = true
}

// snapshot takes a snapshot that names the newest marks of some shards.
func (w *world) snapshot(shards ...*shard) catalog.SnapshotRow {
	w.Helper()
	row, err := w.catalog.Snapshots().Begin(w.Context(), "a", 1, false)
	w.must(err)
	w.mu.Lock()
	for _, s := range shards {
		w.pins[s.id] = append(w.pins[s.id], plan.Pin{ID: s.last, Next: s.next})
	}
	w.mu.Unlock()
	kept := row
	kept.State = catalog.SnapshotKept
	w.must(w.catalog.Snapshots().Write(w.Context(), row, &kept))
	return kept
}

func (w *world) dropSnapshots() {
	w.Helper()
	rows, err := w.catalog.Snapshots().List(w.Context())
	w.must(err)
	for _, row := range rows {
		w.must(w.catalog.Snapshots().Write(w.Context(), row, nil))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.pins)
}

// slice archives the shard's next record.
func (w *world) slice(s *shard) *pack.Slice {
	w.Helper()
	payload, err := codec.Encode([]batch.Record{{Value: []byte(s.record(s.next)), Time: 1}}, batch.None, batch.NoProducer())
	w.must(err)
	binary.BigEndian.PutUint64(payload, uint64(s.next)) // the base offset, which the checksum does not cover
	id := pack.MarkID{Lineage: s.lineage, Mark: s.last.Mark + 2}
	e := entry.Entry{Payload: payload, Header: entry.Header{
		Kind: entry.Batch, Level: 1, Lineage: s.lineage, Epoch: 1, LSN: id.Mark - 1, Offset: s.next, Time: meta.MicrosOf(time.Now()),
	}}
	slice, err := pack.NewSlice(pack.Header{
		Shard: s.id, Lineage: s.lineage, Mark: id.Mark, Parent: s.last, Epoch: 1, Level: 1, Vector: meta.EpochStart{Epoch: 1, LSN: 1},
		FirstLSN: max(s.last.Mark, 1), NextLSN: id.Mark, NextOffset: s.next + 1, StartOffset: s.start,
	}, func(yield func(entry.Entry, error) bool) { yield(e, nil) }, stateAt(id))
	w.must(err)
	s.last, s.next = id, s.next+1
	return slice
}

func (w *world) upload(content ...*pack.Slice) pack.Ref {
	w.Helper()
	time.Sleep(time.Millisecond) // The keys of uploads are in the order of time.
	w.must(w.leader.PackIndex().Prepare(w.Context()))
	ref, err := w.leader.PackIndex().UploadPack(w.Context(), content)
	w.must(err)
	return ref
}

// archive uploads n packs, each with the next record of every given shard.
func (w *world) archive(n int, shards ...*shard) (packs []pack.Ref) {
	w.Helper()
	for range n {
		var content []*pack.Slice
		for _, s := range shards {
			content = append(content, w.slice(s))
		}
		packs = append(packs, w.upload(content...))
	}
	return packs
}

func (w *world) keys(prefix string) (keys []string) {
	w.Helper()
	for info, err := range w.bucket.List(w.Context(), prefix, "") {
		w.must(err)
		keys = append(keys, info.Key)
	}
	return keys
}

func (w *world) packs() []string {
	return slices.DeleteFunc(w.keys(pack.Folder), func(key string) bool { return !strings.HasSuffix(key, ".pack") })
}

func (w *world) exists(key fmt.Stringer) bool { return len(w.keys(key.String())) > 0 }

func (w *world) load(key string) []byte {
	w.Helper()
	data, _, err := w.bucket.Load(w.Context(), key, 1<<30)
	w.must(err)
	return data
}

func (w *world) put(key string, data []byte) {
	w.Helper()
	_, err := w.bucket.Put(w.Context(), key, bucket.Bytes(data), bucket.PutOptions{})
	w.must(err)
}

// flip damages the byte of an object that at chooses, and returns the function that undoes that.
func (w *world) flip(key string, at func(data []byte) int) (undo func()) {
	w.Helper()
	data := w.load(key)
	damaged := slices.Clone(data)
	damaged[at(data)] ^= 1
	w.put(key, damaged)
	return func() { w.put(key, data) }
}

func middle(data []byte) int { return len(data) / 2 }
func last(data []byte) int   { return len(data) - 1 }
func inText(text string) func([]byte) int {
	return func(data []byte) int { return bytes.Index(data, []byte(text)) }
}

// holding lists the objects that contain a text.
func (w *world) holding(text string) []string {
	return slices.DeleteFunc(w.keys(""), func(key string) bool { return !bytes.Contains(w.load(key), []byte(text)) })
}

func (w *world) wantErased(s *shard) {
	w.Helper()
	if found := w.holding(s.marker()); len(found) > 0 {
		w.Errorf("records of %s are still in %v, want them in no object", s.id, found)
	}
}

func (w *world) notes() []catalog.PackPurge {
	w.Helper()
	notes, err := catalogtest.PackPurges(w.Context(), w.catalog)
	w.must(err)
	return notes
}

func (w *world) root() *pack.Root {
	w.Helper()
	named, err := w.catalog.Packs().Root(w.Context())
	w.must(err)
	root, err := pack.DecodeRoot(w.load(pack.RootID{Generation: named.Generation, Number: named.Number}.String()))
	w.must(err)
	return root
}

// read reads a shard as of a mark from the bucket alone, as a restored cluster would.
func (w *world) read(store *tiering.Store, s *shard) error {
	m, err := store.LoadManifest(w.Context(), s.id, tiering.ManifestID(s.last))
	if err != nil {
		return err
	}
	if !bytes.Equal(m.State, stateAt(s.last)) || m.NextOffset != s.next {
		return fmt.Errorf("state %q with next offset %d, want %q and %d", m.State, m.NextOffset, stateAt(s.last), s.next)
	}
	at := s.start
	for e, err := range store.Batches(w.Context(), m, tiering.OffsetRange{First: s.start, Next: s.next}) {
		if err != nil {
			return err
		}
		if e.Offset != at || !bytes.Contains(e.Payload, []byte(s.record(at))) {
			return fmt.Errorf("the batch at offset %d is not %s", e.Offset, s.record(at))
		}
		at++
	}
	if at != s.next {
		return fmt.Errorf("the records end at offset %d, want %d", at, s.next)
	}
	return nil
}

// check fails unless a new store reads the given shards, and every published root has all its objects.
func (w *world) check(shards ...*shard) {
	w.Helper()
	synctest.Wait() // Deletions that are due at this instant would remove a root and its objects during the check.
	store := w.store(w.bucket)
	for _, s := range shards {
		if err := w.read(store, s); err != nil {
			w.Fatalf("reading %s: %v", s.id, err)
		}
	}
	for _, key := range w.keys(pack.RootFolder) {
		root, err := pack.DecodeRoot(w.load(key))
		w.must(err)
		for _, p := range root.Parts {
			if !w.exists(p.Key) {
				w.Fatalf("%s names part %s, which is deleted", key, p.Key)
			}
		}
		for _, p := range root.Packs {
			if !w.exists(p.Key) {
				w.Fatalf("%s names pack %s, which is deleted", key, p.Key)
			}
		}
	}
}

func (w *world) checkAll() {
	w.Helper()
	w.check(slices.DeleteFunc(slices.Clone(w.shards), func(s *shard) bool { return s.deleted })...)
}

// wantTidy fails unless the bucket holds just one root, its draft and what it names.
func (w *world) wantTidy() {
	w.Helper()
	root := w.root()
	want := []string{root.Draft().String(), root.Published().String()}
	for _, p := range root.Parts {
		want = append(want, p.Key.String())
	}
	for _, p := range root.Packs {
		want = append(want, p.Key.String())
	}
	got := slices.Concat(w.keys(pack.Folder), w.keys(pack.RootFolder))
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		w.Errorf("objects = %v, want %v", got, want)
	}
}

func (w *world) omit(keys ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.omitted = keys
}

// staleBucket leaves the world's omitted keys out of listings.
type staleBucket struct {
	bucket.Bucket
	w *world
}

func (b staleBucket) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Info, error] {
	b.w.mu.Lock()
	omitted := b.w.omitted
	b.w.mu.Unlock()
	return func(yield func(bucket.Info, error) bool) {
		for info, err := range b.Bucket.List(ctx, prefix, after) {
			if !slices.ContainsFunc(omitted, func(s string) bool { return strings.Contains(info.Key, s) }) && !yield(info, err) {
				return
			}
		}
	}
}

// process is the compactor of one broker.
type process struct {
	*Compactor
	w        *world
	faults   *fault.Bucket
	requests atomic.Int64
	// before, if set, is called before each request to the bucket or the catalog, with its number.
	before atomic.Pointer[func(n int64)]
}

func (w *world) start() *process {
	w.Helper()
	p := &process{w: w, faults: fault.New(staleBucket{w.bucket, w})}
	cat, err := catalog.Open(w.Context(), watchedKV{w.kv, p.request}, catalog.Options{})
	w.must(err)
	p.Compactor = New(Options{
		Catalog: cat, Store: w.store(p.faults), Interval: interval, Now: time.Now, Logger: slog.New(slog.DiscardHandler),
		Elected: func(context.Context) (bool, error) { return true, nil },
		Pins: func(_ context.Context, _ []catalog.SnapshotRow, streams []meta.StreamName) (map[meta.ShardID][]plan.Pin, error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			pins := map[meta.ShardID][]plan.Pin{}
			for id, list := range w.pins {
				if slices.Contains(streams, id.Stream) {
					pins[id] = slices.Clone(list)
				}
			}
			return pins, w.pinsErr
		},
	})
	p.sizes.part, p.sizes.window = 1, 1 // Each shard has its own part, so every shared pack spans windows.
	p.faults.ResetCounts()
	p.faults.Watch(func(fault.Call) { p.request() })
	p.requests.Store(0)
	return p
}

func (p *process) request() {
	if n, before := p.requests.Add(1), p.before.Load(); before != nil {
		(*before)(n)
	}
}

// at calls f before the request with the given number.
func (p *process) at(n int64, f func()) {
	before := func(i int64) {
		if i == n {
			f()
		}
	}
	p.before.Store(&before)
}

// run runs the compactor's loop until the test ends.
func (p *process) run() {
	var running sync.WaitGroup
	running.Go(func() { _ = p.Run(p.w.Context()) })
	p.w.Cleanup(running.Wait)
	time.Sleep(100 * time.Millisecond) // The test's steps then never coincide with a round.
}

// cycle runs a round and, after the grace, its deletes.
func (p *process) cycle(ctx context.Context) error {
	err := p.Round(ctx)
	time.Sleep(p.opts.Store.PackIndex().RootGrace())
	if due := p.reclaim(ctx); !due.IsZero() {
		err = errors.Join(err, errors.New("deletes are left"))
	}
	return err
}

// converge runs enough cycles to remove what any earlier round has left.
func (p *process) converge() {
	p.w.Helper()
	for range 3 {
		p.w.must(p.cycle(p.w.Context()))
	}
}

func (p *process) wantProblem(text string) {
	p.w.Helper()
	problems := problem.Texts(p.Problems())
	if text == "" && len(problems) > 0 || !strings.Contains(strings.Join(problems, "\n"), text) {
		p.w.Errorf("problems = %q, want %q", problems, text)
	}
}

// watchedKV tells of each request before it is sent.
type watchedKV struct {
	kvstore.KV
	request func()
}

func (k watchedKV) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	k.request()
	return k.KV.Get(ctx, key)
}

func (k watchedKV) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	k.request()
	return k.KV.Range(ctx, r)
}

func (k watchedKV) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	k.request()
	return k.KV.Commit(ctx, t)
}
