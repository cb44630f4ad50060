package sdk

import (
	"context"
	"iter"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// WatchOptions say which keys to watch, and from when. The zero value watches all keys from now on.
type WatchOptions struct {
	// Key or Prefix restricts the watch.
	Key, Prefix string
	// Current starts with the current values, followed by [WatchSynced].
	Current bool
	// After starts after this version. It needs Key, or a table with one shard.
	After Version
	// Cursor continues an earlier watch of the same keys from a [WatchEvent.Cursor]. It overrides
	// Current and After.
	Cursor string
}

// WatchEventKind says what a [WatchEvent] reports.
type WatchEventKind int32

// The kinds of events.
const (
	// WatchPut says that the key has this value.
	WatchPut WatchEventKind = iota + 1
	// WatchDelete says that the key was deleted or has expired.
	WatchDelete
	// WatchReset says that changes were missed, because of compaction, a trim or a restore. Discard
	// all values. The current ones follow, and then [WatchSynced].
	WatchReset
	// WatchSynced says that all current values have been delivered.
	WatchSynced
)

// WatchEvent is one event of a watch. Only puts and deletes have an entry.
type WatchEvent struct {
	Kind WatchEventKind
	TableEntry
	// Cursor is the position after this event. Only the last event of each response has one.
	Cursor string
}

const watchWait = 30 * time.Second

// Watch yields the changes of keys, each once and in order for its key, across failovers. A watch
// from now sees every write that begins after Watch has returned. The sequence can be iterated
// once, and ends with an error: that of ctx, or [ErrStreamDeleted], for example. At most one
// WatchOptions is used.
func (t *Table) Watch(ctx context.Context, options ...WatchOptions) iter.Seq2[WatchEvent, error] {
	var o WatchOptions
	if len(options) > 0 {
		o = options[0]
	}
	request := &varvev1.WatchKeysRequest{
		Table: t.name, Key: []byte(o.Key), Prefix: []byte(o.Prefix), Current: o.Current, AfterVersion: string(o.After), Cursor: o.Cursor,
	}
	next := func() (*varvev1.WatchKeysResponse, error) {
		return call(ctx, t.client, "watch table "+t.name, readOnly, request,
			func(e *endpoint, ctx context.Context, r *varvev1.WatchKeysRequest) (*varvev1.WatchKeysResponse, error) {
				if r.Wait != nil {
					r.Wait = e.pollWait(watchWait)
				}
				return e.tables.WatchKeys(ctx, r)
			})
	}
	page, err := onCurrent(ctx, t, false, func(s *tableShards) (*varvev1.WatchKeysResponse, error) {
		request.Incarnation = &s.incarnation
		return next()
	})
	return func(yield func(WatchEvent, error) bool) {
		for ; err == nil; page, err = next() {
			for i, m := range page.GetEvents() {
				e := WatchEvent{Kind: WatchEventKind(m.GetKind()), TableEntry: tableEntryOf(m.GetEntry())}
				if i == len(page.GetEvents())-1 {
					e.Cursor = page.GetCursor()
				}
				if !yield(e, nil) {
					return
				}
			}
			request.Cursor, request.Wait = page.GetCursor(), durationpb.New(watchWait)
		}
		yield(WatchEvent{}, err)
	}
}
