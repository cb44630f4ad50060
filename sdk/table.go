package sdk

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// The refusals of a [Table]. A table that is full refuses new keys with [ErrExhausted].
var (
	ErrKeyNotFound     = errors.New("key not found")
	ErrKeyExists       = errors.New("key exists")
	ErrVersionMismatch = errors.New("version does not match")
	ErrNotCounter      = errors.New("value is not a counter")
	ErrCounterOverflow = errors.New("counter overflow")
)

// Version identifies one write to a table. Compare versions only for equality.
type Version string

// TableEntry is a key of a table and its value.
type TableEntry struct {
	Key     string
	Value   []byte
	Version Version
	TTL     time.Duration // The time that the key had left when it was read, or 0 if it does not expire.
}

// Table is a compacted stream that is used as a key-value store. Operations on a key are
// linearizable, and a write takes effect once although it is retried.
//
// A Table is safe for concurrent use. Share it: concurrent calls are sent together. If the table
// is deleted and created again, later calls go to the new one.
type Table struct {
	client *Client
	name   string
	shards atomic.Pointer[tableShards]

	mu      sync.Mutex
	writers []*tableWriter // The writers that no call is using.
}

// tableShards is one incarnation of a table.
type tableShards struct {
	incarnation uint64
	lanes       [][varvev1.KeyOperationKind_KEY_OPERATION_KIND_ADD]keyLane // By shard and by kind.
}

// tableWriter identifies a series of writes, of which one is outstanding at a time. A shard then
// remembers one answer for each concurrent caller instead of one for each write.
type tableWriter struct {
	id       string
	sequence uint64
}

// CreateTable creates a compacted stream and returns it as a table. The error is [ErrExists] if the
// name is taken. At most one CreateOptions is used.
func (c *Client) CreateTable(ctx context.Context, name string, options ...CreateOptions) (*Table, error) {
	var o CreateOptions
	if len(options) > 0 {
		o = options[0]
	}
	settings := &StreamSettings{}
	proto.Merge(settings, o.Settings)
	settings.Compact, settings.Table, o.Settings = new(true), new(true), settings
	stream, err := c.CreateStream(ctx, name, o)
	if err != nil {
		return nil, err
	}
	t := &Table{client: c, name: fullName(name)}
	t.use(stream)
	return t, nil
}

// Table returns an existing table. The error is [ErrInvalid] if the stream is not compacted.
func (c *Client) Table(ctx context.Context, name string) (*Table, error) {
	t := &Table{client: c, name: fullName(name)}
	if err := t.lookUp(ctx); err != nil {
		return nil, err
	}
	return t, nil
}

func (t *Table) lookUp(ctx context.Context) error {
	stream, err := t.client.GetStream(ctx, t.name)
	if err != nil {
		return err
	}
	if !stream.GetSettings().GetCompact() {
		return invalidf("open table "+t.name, "the stream is not a table, because it is not compacted: create a table with `varve kv create`")
	}
	t.use(stream)
	return nil
}

func (t *Table) use(stream *Stream) {
	if old := t.shards.Load(); old == nil || old.incarnation != stream.GetIncarnation() {
		s := &tableShards{incarnation: stream.GetIncarnation()}
		s.lanes = make([][len(s.lanes[0])]keyLane, max(stream.GetShards(), 1))
		t.shards.CompareAndSwap(old, s)
	}
}

// onCurrent runs f on the table's incarnation, and once more on its successor if it was deleted.
// A write that may have reached the deleted table is not repeated.
func onCurrent[T any](ctx context.Context, t *Table, writes bool, f func(*tableShards) (T, error)) (T, error) {
	out, err := f(t.shards.Load())
	if err == nil || !errors.Is(err, ErrStreamDeleted) && !errors.Is(err, ErrNotFound) || writes && AppliedOf(err) != AppliedNo {
		return out, err
	}
	if t.lookUp(ctx) != nil {
		return out, err
	}
	return f(t.shards.Load())
}

// WriteOption changes a write to a table.
type WriteOption func(*varvev1.KeyOperation)

// TTL makes the key expire this long after the write. Without it, a put makes the key permanent,
// and an add keeps its expiry.
func TTL(ttl time.Duration) WriteOption {
	return func(op *varvev1.KeyOperation) { op.Ttl = durationpb.New(ttl) }
}

// IfAbsent makes a put or an add fail with [ErrKeyExists] if the key exists.
func IfAbsent() WriteOption { return func(op *varvev1.KeyOperation) { op.IfAbsent = true } }

// IfVersion makes a write fail with [ErrVersionMismatch] unless the key exists and has this version.
func IfVersion(v Version) WriteOption {
	return func(op *varvev1.KeyOperation) { op.IfVersion = new(string(v)) }
}

// RequestID lets the caller, or another process, repeat a write: for 10 minutes, the same write
// with the same id is not applied again and gets the first answer. The retries within one call
// need no id.
func RequestID(id string) WriteOption { return func(op *varvev1.KeyOperation) { op.RequestId = id } }

// Get returns a key's value. The error is [ErrKeyNotFound] if the key is absent or has expired.
func (t *Table) Get(ctx context.Context, key string) (TableEntry, error) {
	r, err := t.do(ctx, &varvev1.KeyOperation{Kind: varvev1.KeyOperationKind_KEY_OPERATION_KIND_GET, Key: []byte(key)})
	if err != nil {
		return TableEntry{}, err
	}
	return TableEntry{Key: key, Value: r.GetValue(), Version: Version(r.GetVersion()), TTL: r.GetTtl().AsDuration()}, nil
}

// Put sets a key's value and returns its new version. A nil value is stored as an empty one.
func (t *Table) Put(ctx context.Context, key string, value []byte, options ...WriteOption) (Version, error) {
	// The value is copied because the request may outlive a call whose context ends.
	r, err := t.write(ctx, &varvev1.KeyOperation{Kind: varvev1.KeyOperationKind_KEY_OPERATION_KIND_PUT, Key: []byte(key), Value: bytes.Clone(value)}, options)
	return Version(r.GetVersion()), err
}

// Delete removes a key. Without [IfVersion], it succeeds even if the key is absent.
func (t *Table) Delete(ctx context.Context, key string, options ...WriteOption) error {
	_, err := t.write(ctx, &varvev1.KeyOperation{Kind: varvev1.KeyOperationKind_KEY_OPERATION_KIND_DELETE, Key: []byte(key)}, options)
	return err
}

// Add adds to a counter and returns the sum. A counter is a value that holds a decimal integer, and
// an absent key counts as 0. The error is [ErrNotCounter] for any other value, and
// [ErrCounterOverflow] if the sum does not fit.
func (t *Table) Add(ctx context.Context, key string, delta int64, options ...WriteOption) (int64, error) {
	r, err := t.write(ctx, &varvev1.KeyOperation{Kind: varvev1.KeyOperationKind_KEY_OPERATION_KIND_ADD, Key: []byte(key), Delta: delta}, options)
	return r.GetSum(), err
}

func (t *Table) write(ctx context.Context, op *varvev1.KeyOperation, options []WriteOption) (*varvev1.KeyResult, error) {
	for _, option := range options {
		option(op)
	}
	if op.RequestId == "" {
		w := t.takeWriter()
		defer t.returnWriter(w)
		w.sequence++
		op.RequestId, op.Sequence = w.id, w.sequence
	}
	return t.do(ctx, op)
}

func (t *Table) takeWriter() (w *tableWriter) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := len(t.writers)
	if n == 0 {
		return &tableWriter{id: uuid.NewString()}
	}
	w, t.writers = t.writers[n-1], t.writers[:n-1]
	return w
}

func (t *Table) returnWriter(w *tableWriter) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.writers = append(t.writers, w)
}

func (t *Table) do(ctx context.Context, op *varvev1.KeyOperation) (*varvev1.KeyResult, error) {
	if err := t.checkKeyOperation(op); err != nil {
		return nil, err
	}
	return onCurrent(ctx, t, writes(op), func(s *tableShards) (*varvev1.KeyResult, error) {
		return s.lanes[batch.ShardOf(op.Key, len(s.lanes))][op.Kind-1].do(ctx, t, s.incarnation, op)
	})
}

// List yields the entries whose keys begin with prefix, in byte order. It is not a snapshot: a key
// that is written meanwhile may have either value. After an error it ends.
func (t *Table) List(ctx context.Context, prefix string) iter.Seq2[TableEntry, error] {
	return t.list(ctx, prefix, false)
}

// Keys is [Table.List] without the values, which is faster.
func (t *Table) Keys(ctx context.Context, prefix string) iter.Seq2[TableEntry, error] {
	return t.list(ctx, prefix, true)
}

const keyPage = 10_000

func (t *Table) list(ctx context.Context, prefix string, keysOnly bool) iter.Seq2[TableEntry, error] {
	return func(yield func(TableEntry, error) bool) {
		request := &varvev1.ListKeysRequest{Table: t.name, Prefix: []byte(prefix), PageSize: keyPage, KeysOnly: keysOnly}
		page := func(s *tableShards) (*varvev1.ListKeysResponse, error) {
			if request.PageToken == "" { // The later pages must come from the same incarnation.
				request.Incarnation = &s.incarnation
			}
			return call(ctx, t.client, "list table "+t.name, readOnly, request,
				func(e *endpoint, ctx context.Context, r *varvev1.ListKeysRequest) (*varvev1.ListKeysResponse, error) {
					return e.tables.ListKeys(ctx, r)
				})
		}
		pages(func(token string) (entries []TableEntry, next string, err error) {
			request.PageToken = token
			r, err := onCurrent(ctx, t, false, page)
			for _, m := range r.GetEntries() {
				entries = append(entries, tableEntryOf(m))
			}
			return entries, r.GetNextPageToken(), err
		})(yield)
	}
}

func tableEntryOf(m *varvev1.TableEntry) TableEntry {
	return TableEntry{Key: string(m.GetKey()), Value: m.GetValue(), Version: Version(m.GetVersion()), TTL: m.GetTtl().AsDuration()}
}
