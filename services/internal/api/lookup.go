package api

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

// This file has the operations for protocols that must know a stream before they can decode a
// request or encode a response.

// LookupRequest finds the stream for another operation of the same request.
type LookupRequest struct {
	Stream StreamRef
	Verb   access.Verb // The right that the other operation needs.
	Fresh  bool        // Do not use the broker's cache.
	// Create, unless nil, allows a missing stream to be created, with one shard, if its namespace
	// creates streams on this kind of use. It returns the content type, or an error for the caller.
	Create func() (contentType string, _ error)
}

// Lookup returns a stream, which may have been deleted or changed a few seconds ago. The other
// operation should therefore name the incarnation. Lookup does not renew a TTL.
func (s Streams) Lookup(ctx context.Context, by Caller, r LookupRequest) (Stream, error) {
	n, want, err := s.authorizeStream(ctx, by, r.Verb, r.Stream)
	if err != nil {
		return Stream{}, err
	}
	if r.Fresh {
		s.broker.Streams().Forget(n)
	}
	t, missing := s.resolveAs(ctx, by, access.Describe, n, want, r.Verb == access.Append)
	if r.Create == nil || want != 0 || !errors.Is(missing, meta.ErrNotFound) {
		return t.Stream, missing
	}
	ns, err := s.broker.Streams().Namespace(ctx, n.Namespace)
	if err != nil {
		return Stream{}, err
	}
	if allowed := r.Verb == access.Append && ns.CreateOnAppend || r.Verb == access.Read && ns.CreateOnRead; !allowed {
		return Stream{}, missing
	}
	create := catalog.CreateStream{Name: n, Shards: 1}
	if create.Config.ContentType, err = r.Create(); err != nil {
		return Stream{}, err
	}
	if _, err := s.createStream(ctx, create, r.Verb == access.Append); err != nil && !errors.Is(err, meta.ErrExists) {
		return Stream{}, err
	}
	return s.broker.Streams().Load(catalog.Recent(ctx), n)
}

// CheckLineage is for a writer that is about to append at an expected offset. It fails with
// [ClassRewound] if the offset of the given lineage is no longer part of the shard, and returns the
// shard's current lineage otherwise.
func (s Records) CheckLineage(ctx context.Context, by Caller, r ShardRef, lineage meta.Lineage, at meta.Offset) (meta.Lineage, error) {
	t, id, err := s.findShard(ctx, by, access.Append, r)
	if err != nil {
		return 0, err
	}
	current, err := s.requireLineage(ctx, id, lineage, at)
	return current, t.explain(err)
}

// requireLineage is [Records.CheckLineage] for a shard that has been found.
func (c *core) requireLineage(ctx context.Context, id meta.ShardID, lineage meta.Lineage, at meta.Offset) (meta.Lineage, error) {
	row, err := c.catalog.Shard(ctx, id)
	if err != nil {
		return 0, err
	}
	valid, err := c.broker.Continues(ctx, id, lineage, row.Lineage, at)
	if err == nil && !valid {
		err = &Rewound{Asked: lineage, Current: row.Lineage}
	}
	return row.Lineage, err
}

// Watch reports the changes of a shard that this broker leads.
type Watch = reader.Watch

// Watch lets an authorized reader wait at the tail without a goroutine. It returns nil unless this
// broker leads the shard. The function changed may be called under the shard's lock, and must not block.
// The reader must also read at least once in every [Service.RenewalInterval].
func (s *Service) Watch(id meta.ShardID, changed func()) *Watch {
	return s.core.broker.Reads().Watch(id, changed)
}

// RenewalInterval returns how often a stream must be read so that its TTL does not pass.
func (s *Service) RenewalInterval(st *Stream) time.Duration {
	return s.core.broker.Expiry().Interval(&st.StreamRow)
}

// ChargedBytes returns the bytes that a read of the page is charged.
func (p *Page) ChargedBytes() int { return p.size() }

// ChargeCopy charges a namespace for records that were read once and go to one more authorized
// reader. It waits for as long as the rate of bytes out requires.
func (s *Service) ChargeCopy(ctx context.Context, namespace string, bytes int) error {
	return s.core.pause(ctx, s.core.chargeOut(namespace, bytes))
}
