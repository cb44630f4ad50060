package tableapi

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/table"
	"github.com/varve-io/varve/services/internal/security/access"
)

const (
	maxWatchWait = time.Minute
	// maxWatchCursor fits the longest key for each shard.
	maxWatchCursor = meta.ShardLimit * 2 * table.MaxKey
)

// WatchRequest asks for the next events of a table. Without Current, AfterVersion and Cursor, the
// watch starts now.
type WatchRequest struct {
	Table       api.StreamRef
	Key, Prefix []byte // At most one of them is set.

	Current      bool   // Start with the current values.
	AfterVersion string // Start after this version.
	Cursor       string // Continue after the previous page. It overrides the two fields above.

	Wait time.Duration // How long a request with a cursor waits for an event.
}

// EventKind says what a [TableEvent] reports.
type EventKind int32

// The kinds of events.
const (
	EventPut    EventKind = iota + 1
	EventDelete           // The key was deleted or has expired.
	EventReset            // Changes were missed. The current values follow, and replace all earlier ones.
	EventSynced           // All current values have been delivered.
)

// TableEvent is one event of a watch. Only puts and deletes have an entry.
type TableEvent struct {
	Kind EventKind
	TableEntry
}

// WatchPage is the next events of a watch, and the cursor after them.
type WatchPage struct {
	Events []TableEvent
	Cursor string
}

// watchCursor is all the state of a watch. Clients see it as opaque text.
type watchCursor struct {
	Incarnation meta.Incarnation `json:"i"`
	Shards      []table.Position `json:"s"`
	Syncing     bool             `json:"c,omitempty"` // EventSynced is still to be sent.
	// Part marks the cursor of one shard, which a broker sends to that shard's leader. The sender
	// adds the resets and the end of the current values.
	Part bool `json:"p,omitempty"`
}

func (c *watchCursor) String() string {
	text, _ := json.Marshal(c) // It has no type that can fail.
	return base64.RawURLEncoding.EncodeToString(text)
}

func errCursor() error {
	return meta.Invalidf("the cursor is not valid: use the one that the previous call of this watch returned")
}

func parseWatchCursor(s string) (c watchCursor, err error) {
	if len(s) > maxWatchCursor {
		return c, errCursor()
	}
	text, err := base64.RawURLEncoding.DecodeString(s)
	if err != nil || json.Unmarshal(text, &c) != nil || len(c.Shards) == 0 || len(c.Shards) > meta.ShardLimit {
		return c, errCursor()
	}
	return c, nil
}

// restart moves all shards back to the current values.
func (c *watchCursor) restart() {
	c.Syncing = true
	for i, at := range c.Shards {
		c.Shards[i] = table.Position{Shard: at.Shard, Phase: table.FromCurrent}
	}
}

func (r *WatchRequest) validate() error {
	switch {
	case len(r.Key) > 0 && len(r.Prefix) > 0:
		return meta.Invalidf("both key and prefix are set: send one of them")
	case len(r.Key)+len(r.Prefix) > table.MaxKey:
		return meta.Invalidf("the key or prefix has %d bytes: the maximum is %d", len(r.Key)+len(r.Prefix), table.MaxKey)
	case r.Current && r.AfterVersion != "":
		return meta.Invalidf("both current and after_version are set: send one of them")
	case r.Wait < 0 || r.Wait > maxWatchWait:
		return meta.Invalidf("wait %v is out of range: use 0 to %v", r.Wait, maxWatchWait)
	}
	return nil
}

// start returns the cursor at which a request starts.
func (r *WatchRequest) start(t *api.Target) (c watchCursor, err error) {
	c.Incarnation = t.Incarnation
	for shard := range t.Shards {
		if len(r.Key) == 0 || shard == batch.ShardOf(r.Key, int(t.Shards)) {
			c.Shards = append(c.Shards, table.Position{Shard: shard})
		}
	}
	watched := slices.Clone(c.Shards)
	switch {
	case r.Cursor != "":
		if c, err = parseWatchCursor(r.Cursor); err != nil {
			return c, err
		}
	case r.AfterVersion != "":
		v, err := table.ParseVersion(r.AfterVersion)
		if err != nil {
			return c, err
		}
		if v.Incarnation == t.Incarnation && (len(watched) > 1 || watched[0].Shard != v.Shard) {
			return c, meta.Invalidf("version %s is a position in shard %d, but the watch covers other shards: watch the key that has the version, or continue from a cursor", v, v.Shard)
		}
		c = watchCursor{Incarnation: v.Incarnation, Shards: []table.Position{{Shard: v.Shard, Phase: table.FromOffset, Lineage: v.Lineage, Next: v.Offset + 1}}}
	case r.Current:
		c.restart()
	}
	if c.Incarnation != t.Incarnation {
		return c, &api.StreamDeleted{Stream: t.Name, Asked: c.Incarnation, Current: t.Incarnation}
	}
	if c.Part && c.Shards[0].Shard < t.Shards {
		watched = c.Shards[:1]
	}
	if !slices.EqualFunc(c.Shards, watched, func(at, want table.Position) bool { return at.Shard == want.Shard && at.Phase < table.Behind }) {
		return c, errCursor()
	}
	return c, nil
}

// Watch returns the next events. The broker keeps no state between calls, so any broker can
// continue a watch from its cursor.
func (s Tables) Watch(ctx context.Context, by api.Caller, r WatchRequest) (_ WatchPage, err error) {
	defer s.core.Complete(ctx, &err)
	n, want, err := s.core.AuthorizeStream(ctx, by, access.Read, r.Table)
	if err == nil {
		err = r.validate()
	}
	if err != nil {
		return WatchPage{}, err
	}
	watching, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	defer context.AfterFunc(s.core.Draining, func() { stop(api.ErrStopping) })()
	page, err := onTable(watching, s, by, n, want, func(t *api.Target) (WatchPage, error) {
		c, err := r.start(t)
		if err == nil {
			err = s.core.AdmitOut(watching, by, n.Namespace)
		}
		if err != nil {
			return WatchPage{}, err
		}
		if err := s.checkPlacement(watching, by, t); err != nil {
			return WatchPage{}, err
		}
		w := watcher{s, by, t, &r, &c}
		events, err := w.next(watching)
		return WatchPage{events, c.String()}, err
	})
	if err != nil && watching.Err() != nil {
		err = context.Cause(watching)
	}
	return page, err
}

// watcher serves one call of a watch.
type watcher struct {
	Tables
	caller  api.Caller
	target  *api.Target
	request *WatchRequest
	cursor  *watchCursor
}

// shardEvents is what one shard has returned.
type shardEvents struct {
	events []TableEvent
	at     table.Position
	err    error
}

// next returns the next events and advances the cursor.
func (w *watcher) next(ctx context.Context) (events []TableEvent, err error) {
	c := w.cursor
	inPhase := func(is func(table.Phase) bool) bool {
		return slices.ContainsFunc(c.Shards, func(at table.Position) bool { return is(at.Phase) })
	}
	starting := func(p table.Phase) bool { return p != table.Following }
	wait := w.request.Wait
	if c.Syncing || inPhase(starting) {
		wait = 0
	}
	// The first shard with events ends the wait of the others. So that a busy shard cannot starve
	// them, all are first asked without a wait.
	if len(c.Shards) > 1 && wait > 0 {
		events, err = w.poll(ctx, 0)
	}
	if err == nil && len(events) == 0 && !inPhase(func(p table.Phase) bool { return p == table.Behind }) {
		events, err = w.poll(ctx, wait)
	}
	switch {
	case err != nil || c.Part:
	case inPhase(func(p table.Phase) bool { return p == table.Behind }):
		c.restart()
		events = []TableEvent{{Kind: EventReset}}
	case c.Syncing && !inPhase(starting):
		c.Syncing = false
		events = append(events, TableEvent{Kind: EventSynced})
	}
	return events, err
}

// poll asks all shards at once.
func (w *watcher) poll(ctx context.Context, wait time.Duration) (events []TableEvent, err error) {
	errAnswered := errors.New("another shard has answered")
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	positions := w.cursor.Shards
	answers := make([]*shardEvents, len(positions))
	var asking sync.WaitGroup
	for i, at := range positions {
		asking.Go(func() {
			a := w.askShard(ctx, at, wait)
			if a.err == nil || !errors.Is(context.Cause(ctx), errAnswered) {
				answers[i] = &a
			}
			if wait > 0 || a.err != nil {
				stop(errAnswered)
			}
		})
	}
	asking.Wait()
	size, first := 0, rand.IntN(len(answers))
	for n := range answers {
		i := (first + n) % len(answers)
		switch a := answers[i]; {
		case a == nil:
		case a.err != nil:
			return nil, a.err
		case size < keyPageBytes || len(a.events) == 0: // Otherwise the next call gets these events.
			events, positions[i] = append(events, a.events...), a.at
			for _, e := range a.events {
				size += len(e.Key) + len(e.Value)
			}
		}
	}
	return events, nil
}

func (w *watcher) askShard(ctx context.Context, at table.Position, wait time.Duration) shardEvents {
	t, r := w.target, w.request
	watch := table.Watch{Position: at, Prefix: slices.Concat(r.Key, r.Prefix), Exact: len(r.Key) > 0, MaxBytes: keyPageBytes / int(t.Shards), Wait: wait}
	entries, next, err := w.tables.Watch(ctx, shardConfig(t, at.Shard), watch)
	w.chargeEntries(t.Name.Namespace, entries)
	local := shardEvents{at: next, events: make([]TableEvent, len(entries))}
	for i, e := range entries {
		if local.events[i] = (TableEvent{EventPut, e}); e.Value == nil {
			local.events[i].Kind = EventDelete
		}
	}
	out, err := api.OrForward(w.core, w.caller, local, err, func(leader Forwarder) (shardEvents, error) {
		part := watchCursor{Incarnation: t.Incarnation, Shards: []table.Position{at}, Part: true}
		page, err := leader.WatchKeys(ctx, WatchRequest{Table: t.Ref(), Key: r.Key, Prefix: r.Prefix, Cursor: part.String(), Wait: wait})
		if err == nil {
			part, err = parseWatchCursor(page.Cursor)
		}
		if err != nil {
			return shardEvents{}, err
		}
		return shardEvents{events: page.Events, at: part.Shards[0]}, nil
	})
	out.err = err
	return out
}
