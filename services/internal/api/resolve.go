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

// incarnation returns the incarnation that the request names, or 0 if it names none.
func (r StreamRef) incarnation() (meta.Incarnation, error) {
	if r.Incarnation == nil {
		return 0, nil
	}
	if *r.Incarnation == 0 {
		return 0, meta.Invalidf("incarnation 0 is not valid: omit the incarnation to use the stream that has the name now")
	}
	return *r.Incarnation, nil
}

// authorize asks the authorizer, and charges nothing.
func (c *core) authorize(ctx context.Context, by Caller, a access.Action) error {
	return c.opts.Authorizer.Authorize(ctx, by.Principal, a)
}

func (c *core) authorizeCluster(ctx context.Context, by Caller) error {
	return c.authorize(ctx, by, access.Action{Verb: access.Cluster})
}

func (c *core) authorizeMonitor(ctx context.Context, by Caller) error {
	return c.authorize(ctx, by, access.Action{Verb: access.Monitor})
}

func (c *core) authorizeNamespace(ctx context.Context, by Caller, verb access.Verb, namespace string) error {
	if err := meta.ValidateNamespace(namespace); err != nil {
		return err
	}
	return c.admit(ctx, by, access.Action{Verb: verb, Namespace: namespace})
}

func (c *core) authorizeName(ctx context.Context, by Caller, verb access.Verb, n meta.StreamName) error {
	return c.admit(ctx, by, access.Action{Verb: verb, Namespace: n.Namespace, Stream: n.Name})
}

// authorizeStream parses a reference and authorizes verb on it. The incarnation is 0 if the
// reference names none.
func (c *core) authorizeStream(ctx context.Context, by Caller, verb access.Verb, ref StreamRef) (meta.StreamName, meta.Incarnation, error) {
	parse := meta.ParseStreamName
	if verb.Operates() { // An operator must be able to repair the shards of internal streams.
		parse = meta.ParseAnyStreamName
	}
	n, err := parse(ref.Name)
	if err != nil {
		return n, 0, err
	}
	if err := c.authorizeName(ctx, by, verb, n); err != nil {
		return n, 0, err
	}
	want, err := ref.incarnation()
	return n, want, err
}

// target is the stream that a request resolved to.
type target struct{ broker.Stream }

// findStream authorizes a request and resolves its stream.
func (c *core) findStream(ctx context.Context, by Caller, verb access.Verb, ref StreamRef) (target, error) {
	n, want, err := c.authorizeStream(ctx, by, verb, ref)
	if err != nil {
		return target{}, err
	}
	if verb == access.Manage || verb.Operates() || verb == access.Consume { // These are not repeated on a successor.
		return c.resolveFresh(ctx, by, verb, n, want)
	}
	return c.resolve(ctx, by, verb, n, want)
}

// findShard authorizes a request and resolves its shard.
func (c *core) findShard(ctx context.Context, by Caller, verb access.Verb, ref ShardRef) (target, meta.ShardID, error) {
	t, err := c.findStream(ctx, by, verb, ref.Stream)
	if err == nil {
		err = c.cover(ctx, &t, ref.Shard)
	}
	if err != nil {
		return t, meta.ShardID{}, err
	}
	id, err := t.shard(ref.Shard)
	return t, id, err
}

// resolve looks up a stream for an authorized caller. Appends and reads create a missing stream
// if its namespace allows that, and renew its TTL.
func (c *core) resolve(ctx context.Context, by Caller, verb access.Verb, n meta.StreamName, want meta.Incarnation) (target, error) {
	return c.resolveAs(ctx, by, verb, n, want, verb != access.Read && verb != access.Describe)
}

// resolveAs is resolve. If a majority of a shard's replicas confirms the operation, it goes on while the
// catalog is unreachable; see [streamcache.Cache.GetHeld].
func (c *core) resolveAs(ctx context.Context, by Caller, verb access.Verb, n meta.StreamName, want meta.Incarnation, confirmed bool) (target, error) {
	st, err := c.findUnexpired(ctx, by, verb, n, want, confirmed)
	if want != 0 && errors.Is(err, meta.ErrDeleted) {
		gone := &StreamDeleted{Stream: n, Asked: want, err: err}
		if now, err := c.broker.Streams().Get(ctx, n, 0); err == nil {
			gone.Current = now.Incarnation
		}
		err = gone
	}
	return target{st}, nameDeleted(n, want, err)
}

// shard validates a shard number and returns the shard's id.
func (t *target) shard(n uint32) (meta.ShardID, error) {
	switch {
	case n < t.Shards:
		return t.Shard(n), nil
	case t.Shards == 1:
		return meta.ShardID{}, meta.Invalidf("stream %s has one shard, 0: there is no shard %d", t.Name, n)
	}
	return meta.ShardID{}, meta.Invalidf("stream %s has %d shards, 0 to %d: there is no shard %d", t.Name, t.Shards, t.Shards-1, n)
}

// explain adds the stream's name and incarnation to an error that says it was deleted.
func (t *target) explain(err error) error { return nameDeleted(t.Name, t.Incarnation, err) }

// explainCommand is explain for operations that change a shard. Such an operation may have been
// meant for the deleted stream, so it is not repeated on a successor. The cache entry is dropped
// so that the caller's next request finds the successor.
func (c *core) explainCommand(t *target, err error) error {
	if errors.Is(err, meta.ErrDeleted) {
		c.broker.Streams().Forget(t.Name)
	}
	return t.explain(err)
}

// forgetDeleted reports whether a request that names no incarnation met a deleted one, and drops
// that incarnation from the cache. Another stream may have the name by now, so an operation that
// changes nothing is then tried once more.
func (c *core) forgetDeleted(ref StreamRef, err error) bool {
	gone, ok := errors.AsType[*StreamDeleted](err)
	if !ok || ref.Incarnation != nil {
		return false
	}
	c.broker.Streams().Forget(gone.Stream)
	return true
}
