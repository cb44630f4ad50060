package streamapi

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

// StreamLocation says where the shards of a stream are.
type StreamLocation struct {
	Name        meta.StreamName
	Incarnation meta.Incarnation
	Shards      []ShardLocation // By number.
}

// ShardLocation says where a shard is, or where it would be after a request.
type ShardLocation struct {
	ID       meta.ShardID
	Leader   meta.BrokerID   // Empty if none of its replicas runs.
	Replicas []meta.BrokerID // The leader is first.
	Lineage  meta.Lineage
	Epoch    meta.Epoch // The last one that was granted, or 0.
}

// LocateStreamRequest asks where a stream is.
type LocateStreamRequest struct {
	Name string
	// Create creates a missing stream if an append or a read by the caller would create it.
	Create bool
}

// Locate returns the leaders and replicas of a stream as the catalog has them now. It wakes no shard.
func (s Streams) Locate(ctx context.Context, by api.Caller, r LocateStreamRequest) (StreamLocation, error) {
	n, _, err := s.core.AuthorizeStream(ctx, by, access.Describe, api.StreamRef{Name: r.Name})
	if err != nil {
		return StreamLocation{}, err
	}
	row, err := s.core.CurrentRow(ctx, n)
	if r.Create && errors.Is(err, meta.ErrNotFound) {
		row, err = s.createOnUse(ctx, by, n, err)
	}
	if err != nil {
		return StreamLocation{}, err
	}
	shards, err := s.catalog.Shards().Of(ctx, row)
	if err != nil {
		return StreamLocation{}, err
	}
	out := newLocation(row)
	for _, shard := range shards {
		s.locateShard(&out, shard, shards)
	}
	return out, nil
}

// createOnUse creates a stream as the caller's first append or read would. It returns missing if
// neither would.
func (c *state) createOnUse(ctx context.Context, by api.Caller, n meta.StreamName, missing error) (catalog.StreamRow, error) {
	c.broker.Streams().Forget(n)
	for _, verb := range []access.Verb{access.Append, access.Read} {
		err := c.core.AuthorizeName(ctx, by, verb, n)
		var st api.Stream
		if err == nil {
			st, err = c.core.CreateMissing(ctx, n, verb == access.Read, missing)
		}
		if !errors.Is(err, meta.ErrDenied) && !errors.Is(err, meta.ErrNotFound) {
			return st.StreamRow, err
		}
	}
	return catalog.StreamRow{}, missing
}

// ListFlat returns the streams of a namespace that the caller may describe and that have no "/" in
// their names, ordered by name and without their shards' locations. The list is complete: it fails
// with [api.ClassExhausted] if the streams have more than maxShards shards.
func (s Streams) ListFlat(ctx context.Context, by api.Caller, namespace string, maxShards int) (rows []catalog.StreamRow, _ error) {
	if err := s.core.AuthorizeNamespace(ctx, by, access.Describe, namespace); err != nil {
		return nil, err
	}
	targets, all, err := s.core.Authority.Visible(ctx, by.Principal)
	if err != nil {
		return nil, err
	}
	shards := 0
	for row, err := range s.catalog.Streams().Flat(ctx, namespace) {
		if err != nil {
			return nil, err
		}
		if !all && !slices.ContainsFunc(targets, func(t access.Target) bool { return includes(t, row.Name) }) {
			continue
		}
		if shards += int(row.Shards); shards > maxShards {
			return nil, meta.Errorf(meta.ErrExhausted, "namespace %s has more than %d shards, which is too many for one list: ask for streams by name", namespace, maxShards)
		}
		rows = append(rows, row)
	}
	return rows, nil
}

func includes(t access.Target, n meta.StreamName) bool {
	return t.Namespace == n.Namespace && (t.Name == n.Name || t.Extent != access.OneStream && strings.HasPrefix(n.Name, t.Name))
}

// LocateFlat is [Streams.Locate] for all streams of [Streams.ListFlat].
func (s Streams) LocateFlat(ctx context.Context, by api.Caller, namespace string, maxShards int) ([]StreamLocation, error) {
	rows, err := s.ListFlat(ctx, by, namespace, maxShards)
	if err != nil {
		return nil, err
	}
	out, byName := make([]StreamLocation, len(rows)), make(map[meta.StreamName]*StreamLocation, len(rows))
	for i, row := range rows {
		out[i], byName[row.Name] = newLocation(row), &out[i]
	}
	var shards []catalog.ShardRow // Those of one stream, which are listed together.
	locate := func() {
		for _, shard := range shards {
			if stream := byName[shard.ID.Stream]; stream != nil {
				s.locateShard(stream, shard, shards)
			}
		}
		shards = shards[:0]
	}
	for shard, err := range s.catalog.Shards().Flat(ctx, namespace) {
		if err != nil {
			return nil, err
		}
		if shard.ID.Shard == 0 {
			locate()
		}
		shards = append(shards, shard)
	}
	locate()
	return out, nil
}

// newLocation returns a location in which no shard has a leader. A shard stays so if its stream is
// deleted before the shard's row is read.
func newLocation(row catalog.StreamRow) StreamLocation {
	return StreamLocation{Name: row.Name, Incarnation: row.Incarnation, Shards: make([]ShardLocation, row.Shards)}
}

// locateShard enters a shard into the location of its stream. It ignores a shard that was added, or
// whose stream was created again, after the stream's row was read.
func (c *state) locateShard(stream *StreamLocation, row catalog.ShardRow, all []catalog.ShardRow) {
	if row.ID.Incarnation != stream.Incarnation || int(row.ID.Shard) >= len(stream.Shards) {
		return
	}
	leader, members := c.broker.Locate(row, all)
	at := ShardLocation{ID: row.ID, Leader: leader, Lineage: row.Lineage, Epoch: row.Epoch, Replicas: make([]meta.BrokerID, 0, len(members))}
	if leader != "" {
		at.Replicas = append(at.Replicas, leader)
	}
	for _, m := range members {
		if m.Broker != leader {
			at.Replicas = append(at.Replicas, m.Broker)
		}
	}
	stream.Shards[row.ID.Shard] = at
}
