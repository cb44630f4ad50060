package broker_test

import (
	"context"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// recorder takes a picture of everything that outlives a process (disk, catalog,
// bucket) just before each change of any of them. No other change is under way
// while a picture is taken, so each is what a power cut at that moment would leave.
type recorder struct {
	t     *testing.T
	disk  *vfstest.Mem
	fs    *vfstest.Fault
	kv    *memkv.Store
	store *mem.Bucket
	note  func() any // what the picture should remember of the moment
	keep  bool       // pictures show what a killed process leaves, not what a power cut does

	gate sync.RWMutex // held for reading by a change
	mu   sync.Mutex
	on   bool
	all  []picture
}

type picture struct {
	before string // the change that came next
	note   any
	disk   *vfstest.Mem
	kv     memkv.Backup
	bucket bucket.Bucket
}

func newRecorder(t *testing.T) *recorder {
	r := &recorder{t: t, disk: vfstest.NewMem(1), kv: memkv.New(memkv.Options{}), store: mem.New("test")}
	r.fs = vfstest.NewFault(r.disk)
	r.fs.Hook(func(o vfstest.Op) {
		if o.Kind.Changes() {
			r.change("disk: " + o.Kind.String() + " " + o.Path)
		}
	}, func(o vfstest.Op, _ error) {
		if o.Kind.Changes() {
			r.gate.RUnlock()
		}
	})
	return r
}

// start runs a broker whose changes are recorded.
func (r *recorder) start(o nodetest.Options) *nodetest.Node {
	r.t.Helper()
	o.KV = r.kv
	o.Bucket = gatedBucket{r.store, r}
	gated := nodetest.WrapCatalog(func(_ *nodetest.Node, kv kvstore.KV) kvstore.KV { return gatedKV{kv, r} })
	return nodetest.StartNode(r.t, o.With(nodetest.OnDisk(r.fs), gated))
}

// record switches the taking of pictures on or off.
func (r *recorder) record(on bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.on = on
}

func (r *recorder) recording() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.on
}

// change takes a picture if it should, and then holds the gate for reading.
func (r *recorder) change(what string) {
	if r.recording() {
		r.gate.Lock()
		if r.recording() { // still: the last picture may have been taken while we waited
			r.take(what)
		}
		r.gate.Unlock()
	}
	r.gate.RLock()
}

// take takes a picture. The gate is held for writing.
func (r *recorder) take(what string) {
	disk := r.disk.KillClone()
	if !r.keep {
		disk = r.disk.CrashClone(vfstest.CrashOptions{})
	}
	p := picture{before: what, disk: disk, kv: r.kv.Backup(), bucket: nodetest.CloneBucket(r.t, r.store)}
	if r.note != nil {
		p.note = r.note()
	}
	r.mu.Lock()
	r.all = append(r.all, p)
	r.mu.Unlock()
}

// pictures takes a last one and returns all.
func (r *recorder) pictures() []picture {
	r.gate.Lock()
	defer r.gate.Unlock()
	r.record(false)
	r.take("the end")
	return r.all
}

// start runs a broker on what the picture shows. It changes the picture's disk and bucket.
func (p picture) start(t *testing.T, o nodetest.Options) *nodetest.Node {
	t.Helper()
	o.KV = memkv.New(memkv.Options{})
	o.KV.Rewind(p.kv)
	expireLeases(t, o.KV)
	o.Bucket = p.bucket
	n := nodetest.New(t, o).Nodes[0]
	n.SetDisk(p.disk)
	if err := n.TryStart(); err != nil {
		t.Fatalf("start after a crash before %s: %v", p.before, err)
	}
	return n
}

// withoutDisk returns the picture with an empty disk and a copy of the bucket.
func (p picture) withoutDisk(t *testing.T) picture {
	p.disk = vfstest.NewMem(3)
	p.bucket = nodetest.CloneBucket(t, p.bucket)
	return p
}

type gatedKV struct {
	kvstore.KV
	r *recorder
}

func (g gatedKV) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	g.r.change("catalog")
	defer g.r.gate.RUnlock()
	return g.KV.Commit(ctx, t)
}

type gatedBucket struct {
	*mem.Bucket
	r *recorder
}

func (g gatedBucket) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (bucket.Info, error) {
	data, err := io.ReadAll(body.Reader()) // before the gate: it comes from the disk
	if err != nil {
		return bucket.Info{}, err
	}
	g.r.change("bucket: put " + key)
	defer g.r.gate.RUnlock()
	return g.Bucket.Put(ctx, key, bucket.Bytes(data), o)
}

func (g gatedBucket) Delete(ctx context.Context, keys []string) error {
	g.r.change("bucket: delete " + strings.Join(keys, " "))
	defer g.r.gate.RUnlock()
	return g.Bucket.Delete(ctx, keys)
}

// hookedKV calls a function after each read of a key, before its answer is given.
type hookedKV struct {
	kvstore.KV
	after func(key string)
}

func (h *hookedKV) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	kv, found, at, err := h.KV.Get(ctx, key)
	h.after(key)
	return kv, found, at, err
}

// expireLeases removes the registration and the other leased rows of the process that has crashed.
func expireLeases(t *testing.T, kv *memkv.Store) {
	t.Helper()
	rows, err := kv.Range(t.Context(), kvstore.RangeRequest{})
	if err != nil {
		t.Fatal(err)
	}
	var expiry kvstore.Transaction
	for _, row := range rows.Items {
		if row.Lease != 0 {
			expiry.Then = append(expiry.Then, kvstore.Op{Key: row.Key, Delete: true})
		}
	}
	if _, err := kv.Commit(t.Context(), expiry); err != nil {
		t.Fatal(err)
	}
}
