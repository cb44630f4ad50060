package api

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/security/access"
)

// StreamRef names a stream in a request.
type StreamRef struct {
	Name string // As the client wrote it.
	// Incarnation restricts the request to one incarnation. If it is nil, the request means
	// the stream that has the name now.
	Incarnation *meta.Incarnation
}

// ShardRef names a shard in a request.
type ShardRef struct {
	Stream StreamRef
	Shard  uint32
}

// Wanted returns the incarnation that the request names, or 0 if it names none.
func (r StreamRef) Wanted() (meta.Incarnation, error) {
	if r.Incarnation == nil {
		return 0, nil
	}
	if *r.Incarnation == 0 {
		return 0, meta.Invalidf("incarnation 0 is not valid: omit the incarnation to use the stream that has the name now")
	}
	return *r.Incarnation, nil
}

// Authorize asks the authorizer, and charges nothing.
func (c *Core) Authorize(ctx context.Context, by Caller, a access.Action) error {
	return c.Authorizer.Authorize(ctx, by.Principal, a)
}

// AuthorizeCluster authorizes a change of the cluster.
func (c *Core) AuthorizeCluster(ctx context.Context, by Caller) error {
	return c.Authorize(ctx, by, access.Action{Verb: access.Cluster})
}

// AuthorizeMonitor authorizes a look at the cluster.
func (c *Core) AuthorizeMonitor(ctx context.Context, by Caller) error {
	return c.Authorize(ctx, by, access.Action{Verb: access.Monitor})
}

// AuthorizeNamespace authorizes a verb on a whole namespace, and charges the request.
func (c *Core) AuthorizeNamespace(ctx context.Context, by Caller, verb access.Verb, namespace string) error {
	if err := meta.ValidateNamespace(namespace); err != nil {
		return err
	}
	return c.admit(ctx, by, access.Action{Verb: verb, Namespace: namespace})
}

// AuthorizeName authorizes a verb on a stream, and charges the request.
func (c *Core) AuthorizeName(ctx context.Context, by Caller, verb access.Verb, n meta.StreamName) error {
	return c.admit(ctx, by, access.Action{Verb: verb, Namespace: n.Namespace, Stream: n.Name})
}

// AuthorizeStream parses a reference and authorizes verb on it. The incarnation is 0 if the
// reference names none.
func (c *Core) AuthorizeStream(ctx context.Context, by Caller, verb access.Verb, ref StreamRef) (meta.StreamName, meta.Incarnation, error) {
	parse := meta.ParseStreamName
	if verb.Operates() { // An operator must be able to repair the shards of internal streams.
		parse = meta.ParseAnyStreamName
	}
	n, err := parse(ref.Name)
	if err != nil {
		return n, 0, err
	}
	if err := c.AuthorizeName(ctx, by, verb, n); err != nil {
		return n, 0, err
	}
	want, err := ref.Wanted()
	return n, want, err
}

// Target is the stream that a request resolved to.
type Target struct{ broker.Stream }

// FindStream authorizes a request and resolves its stream.
func (c *Core) FindStream(ctx context.Context, by Caller, verb access.Verb, ref StreamRef) (Target, error) {
	n, want, err := c.AuthorizeStream(ctx, by, verb, ref)
	if err != nil {
		return Target{}, err
	}
	if verb == access.Manage || verb.Operates() || verb == access.Consume { // These are not repeated on a successor.
		return c.ResolveFresh(ctx, by, verb, n, want)
	}
	return c.Resolve(ctx, by, verb, n, want)
}

// FindShard authorizes a request and resolves its shard.
func (c *Core) FindShard(ctx context.Context, by Caller, verb access.Verb, ref ShardRef) (Target, meta.ShardID, error) {
	t, err := c.FindStream(ctx, by, verb, ref.Stream)
	if err == nil {
		err = c.Cover(ctx, &t, ref.Shard)
	}
	if err != nil {
		return t, meta.ShardID{}, err
	}
	id, err := t.CheckShard(ref.Shard)
	return t, id, err
}

// Resolve looks up a stream for an authorized caller. Appends and reads create a missing stream
// if its namespace allows that, and renew its TTL.
func (c *Core) Resolve(ctx context.Context, by Caller, verb access.Verb, n meta.StreamName, want meta.Incarnation) (Target, error) {
	return c.ResolveAs(ctx, by, verb, n, want, verb != access.Read && verb != access.Describe)
}

// ResolveAs is resolve. If a majority of a shard's replicas confirms the operation, it goes on while the
// catalog is unreachable; see [streamcache.Cache.GetHeld].
func (c *Core) ResolveAs(ctx context.Context, by Caller, verb access.Verb, n meta.StreamName, want meta.Incarnation, confirmed bool) (Target, error) {
	st, err := c.findUnexpired(ctx, by, verb, n, want, confirmed)
	if want != 0 && errors.Is(err, meta.ErrDeleted) {
		gone := &StreamDeleted{Stream: n, Asked: want, err: err}
		if now, err := c.Broker.Streams().Get(ctx, n, 0); err == nil {
			gone.Current = now.Incarnation
		}
		err = gone
	}
	return Target{Stream: st}, NameDeleted(n, want, err)
}

// Explain adds the stream's name and incarnation to an error that says it was deleted.
func (t *Target) Explain(err error) error { return NameDeleted(t.Name, t.Incarnation, err) }

// ExplainCommand is explain for operations that change a shard. Such an operation may have been
// meant for the deleted stream, so it is not repeated on a successor. The cache entry is dropped
// so that the caller's next request finds the successor.
func (c *Core) ExplainCommand(t *Target, err error) error {
	if errors.Is(err, meta.ErrDeleted) {
		c.Broker.Streams().Forget(t.Name)
	}
	return t.Explain(err)
}

// ForgetDeleted reports whether a request that names no incarnation met a deleted one, and drops
// that incarnation from the cache. Another stream may have the name by now, so an operation that
// changes nothing is then tried once more.
func (c *Core) ForgetDeleted(ref StreamRef, err error) bool {
	gone, ok := errors.AsType[*StreamDeleted](err)
	if !ok || ref.Incarnation != nil {
		return false
	}
	c.Broker.Streams().Forget(gone.Stream)
	return true
}

// ResolveFresh is resolve, except that a name without an incarnation is not taken from the cache.
// A group stays with the incarnation that it finds.
func (c *Core) ResolveFresh(ctx context.Context, by Caller, verb access.Verb, name meta.StreamName, want meta.Incarnation) (Target, error) {
	if want == 0 {
		c.Broker.Streams().Forget(name)
	}
	return c.ResolveAs(ctx, by, verb, name, want, true)
}

// Cover reads a stream again if its cached row lacks a shard, because the stream may have gained
// it a moment ago. Without the catalog it cannot say that the shard does not exist, and fails.
func (c *Core) Cover(ctx context.Context, t *Target, shard uint32) error {
	if shard < t.Shards || shard >= meta.ShardLimit || t.Config.Table {
		return nil
	}
	c.Broker.Streams().Forget(t.Name)
	st, err := c.Broker.Streams().Get(ctx, t.Name, t.Incarnation)
	if err == nil {
		t.Stream = st
	}
	return t.Explain(err)
}

// Ref names exactly the target's incarnation.
func (t *Target) Ref() StreamRef {
	return StreamRef{Name: t.Name.String(), Incarnation: new(t.Incarnation)}
}

// RefOf names a shard of exactly one incarnation.
func RefOf(id meta.ShardID) ShardRef {
	return ShardRef{StreamRef{Name: id.Stream.String(), Incarnation: &id.Incarnation}, id.Shard}
}

// RequireLineage fails with [ClassRewound] if an offset of a lineage is no longer part of a shard. It returns the
// shard's current lineage.
func (c *Core) RequireLineage(ctx context.Context, id meta.ShardID, lineage meta.Lineage, at meta.Offset) (meta.Lineage, error) {
	row, err := c.Catalog.Shard(ctx, id)
	if err != nil {
		return 0, err
	}
	valid, err := c.Broker.Continues(ctx, id, lineage, row.Lineage, at)
	if err == nil && !valid {
		err = &Rewound{Asked: lineage, Current: row.Lineage}
	}
	return row.Lineage, err
}

// Stream is a stream with its own settings and the settings that are in effect.
type Stream = broker.Stream
