package adminapi

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/security/access"
)

const (
	maxStatsShards = 2000 // In one page, and in one call between brokers.
	statsWorkers   = 64   // Concurrent reads of the catalog or the bucket, for one page.
	// statsWait bounds the reads of manifests for one page, and statsPeerWait the call to a broker
	// that makes such reads. Figures that are missing by then are unknown.
	statsWait, statsPeerWait = 3 * time.Second, 5 * time.Second
)

// Stats holds the operations that report sizes and rates. None of them wakes a shard.
type Stats struct{ *state }

// StatsPeers is the part of [Peers] that [Stats] uses.
type StatsPeers interface {
	// ReplicaStats calls [Stats.Replicas] on the broker at an address.
	ReplicaStats(ctx context.Context, hop api.Hop, shards []meta.ShardID) ([]ShardStats, error)
	// LocalRates calls [Stats.Rates] on the broker at an address, for that broker alone.
	LocalRates(ctx context.Context, hop api.Hop, period time.Duration) (Rates, error)
}

// ShardStats says what a shard holds.
type ShardStats = broker.ShardStats

// StreamStats is a stream with the figures of its shards, in order.
type StreamStats struct {
	Stream api.Stream
	Shards []ShardStats
	Holds  []string // What queues and feeds keep beyond its time. A list leaves it out.
}

// Total sums the shards, so that Next minus First is the number of records. A figure that is
// unknown for one shard is unknown for the stream.
func (s StreamStats) Total() ShardStats {
	total, timed := ShardStats{HasOffsets: true, HasBytes: true}, true
	for n, shard := range s.Shards {
		total.First, total.Next, total.Bytes = total.First+shard.First, total.Next+shard.Next, total.Bytes+shard.Bytes
		total.HasOffsets, total.HasBytes = total.HasOffsets && shard.HasOffsets, total.HasBytes && shard.HasBytes
		total.LastAppend = max(total.LastAppend, shard.LastAppend)
		timed = timed && (shard.Unknown == "" || shard.LastAppend != 0)
		if total.Unknown == "" && shard.Unknown != "" {
			total.Unknown = fmt.Sprintf("shard %d: %s", n, shard.Unknown)
		}
	}
	if !timed {
		total.LastAppend = 0
	}
	return total
}

// Get returns the figures of one stream.
func (s Stats) Get(ctx context.Context, by api.Caller, name string) (StreamStats, error) {
	st, err := s.core.DescribeStream(ctx, by, name)
	if err != nil {
		return StreamStats{}, err
	}
	out, err := s.collect(ctx, by, []api.Stream{st})
	if err != nil {
		return StreamStats{}, err
	}
	for _, hold := range s.broker.StreamHolds(ctx, &st) {
		out[0].Holds = append(out[0].Holds, hold.String())
	}
	return out[0], nil
}

// List returns one page of streams with their figures, and the token of the next page. An empty
// namespace means all namespaces, and the prefix is then compared with "namespace/name". With a part,
// only the names that contain it are listed, and a page may be empty although more follow.
func (s Stats) List(ctx context.Context, by api.Caller, r streamapi.ListStreamsRequest, part string) (_ []StreamStats, next string, err error) {
	if r.Namespace == "" {
		err = s.core.Authorize(ctx, by, access.Action{Verb: access.Describe})
	} else {
		err = s.core.AuthorizeNamespace(ctx, by, access.Describe, r.Namespace)
	}
	if err != nil {
		return nil, "", err
	}
	rows, next, err := s.page(ctx, by, r, part)
	if err != nil {
		return nil, "", err
	}
	var streams []api.Stream
	var ns catalog.NamespaceRow
	shards := uint32(0)
	for _, row := range rows {
		if shards += row.Shards; shards > maxStatsShards {
			next = streams[len(streams)-1].Name.String()
			break
		}
		if ns.Name != row.Name.Namespace {
			if ns, err = s.catalog.Namespace(ctx, row.Name.Namespace); err != nil {
				return nil, "", err
			}
		}
		streams = append(streams, s.broker.Streams().Effective(row, ns.Config))
	}
	out, err := s.collect(ctx, by, streams)
	return out, next, err
}

// One call of [Stats.List] examines at most this many batches of names.
const searchBatches, searchBatch = 20, 1000

// page validates a request and reads its streams from the catalog.
func (s Stats) page(ctx context.Context, by api.Caller, r streamapi.ListStreamsRequest, part string) (_ []catalog.StreamRow, next string, _ error) {
	size, err := api.ListSize("page size", r.PageSize)
	if err == nil {
		err = meta.ValidateNamePrefix("prefix", r.Prefix)
	}
	if err == nil && r.Namespace != "" {
		r.Prefix = r.Namespace + "/" + r.Prefix
		_, err = s.catalog.Namespace(ctx, r.Namespace)
	}
	if err != nil {
		return nil, "", err
	}
	var after meta.StreamName
	if r.PageToken != "" {
		if after, err = meta.ParseStreamName(r.PageToken); err != nil {
			return nil, "", fmt.Errorf("page token: %w", err)
		}
	}
	return s.search(ctx, by, r.Prefix, strings.ToLower(part), after, size)
}

// search returns up to size streams whose names contain part. The token is the last name that it has examined.
func (s Stats) search(ctx context.Context, by api.Caller, prefix, part string, after meta.StreamName, size int) (found []catalog.StreamRow, next string, _ error) {
	batch := size
	if part != "" {
		batch = searchBatch
	}
	for range searchBatches {
		rows, more, err := s.core.VisibleStreams(ctx, by, prefix, after, batch)
		if err != nil {
			return nil, "", err
		}
		for _, row := range rows {
			if strings.Contains(strings.ToLower(row.Name.String()), part) {
				if len(found) == size {
					return found, after.String(), nil
				}
				found = append(found, row)
			}
			after = row.Name
		}
		if !more {
			return found, "", nil
		}
		if len(found) == size {
			break
		}
	}
	return found, after.String(), nil
}

// statsBatch is the shards that one broker is asked about, and where each answer goes.
type statsBatch struct {
	ids []meta.ShardID
	to  []*ShardStats
}

// collect gets the figures of streams. It makes one call to each broker that leads a shard.
func (s Stats) collect(ctx context.Context, by api.Caller, streams []api.Stream) ([]StreamStats, error) {
	rows, err := s.shardRows(ctx, streams)
	if err != nil {
		return nil, err
	}
	return s.figures(ctx, by, streams, rows), nil
}

// shardRows reads the rows of each stream's shards.
func (s Stats) shardRows(ctx context.Context, streams []api.Stream) ([][]catalog.ShardRow, error) {
	rows := make([][]catalog.ShardRow, len(streams))
	var reads api.Workers
	reads.SetLimit(statsWorkers)
	for i, st := range streams {
		reads.Go(func() (err error) {
			rows[i], err = s.catalog.Shards().Of(ctx, st.StreamRow)
			return err
		})
	}
	return rows, reads.Wait()
}

// figures is [Stats.collect] for streams whose shards' rows have been read.
func (s Stats) figures(ctx context.Context, by api.Caller, streams []api.Stream, rows [][]catalog.ShardRow) []StreamStats {
	out := make([]StreamStats, len(streams))
	leaders := map[meta.BrokerID]statsBatch{}
	var hibernating []catalog.ShardRow
	var hibernatingTo []*ShardStats
	for i, st := range streams {
		out[i] = StreamStats{Stream: st, Shards: unknownStats(int(st.Shards), "the stream was deleted")}
		for _, row := range rows[i][:min(len(rows[i]), int(st.Shards))] { // The stream may have grown since it was read.
			switch to := &out[i].Shards[row.ID.Shard]; row.State {
			case catalog.ShardCreated:
				*to = ShardStats{HasOffsets: true, HasBytes: true}
			case catalog.ShardFilling:
				*to = fillingStats(row)
			case catalog.ShardHibernating:
				hibernating, hibernatingTo = append(hibernating, row), append(hibernatingTo, to)
			case catalog.ShardServed:
				b := leaders[row.Leader.Broker]
				leaders[row.Leader.Broker] = statsBatch{append(b.ids, row.ID), append(b.to, to)}
			}
		}
	}
	var calls api.Workers
	for leader, batch := range leaders {
		calls.Go(func() error {
			for i, st := range s.ask(ctx, by, leader, batch.ids) {
				*batch.to[i] = st
			}
			return nil
		})
	}
	eachBounded(ctx, len(hibernating), func(ctx context.Context, i int) { *hibernatingTo[i] = s.broker.HibernatingStats(ctx, hibernating[i]) })
	_ = calls.Wait() // No call returns an error.
	return out
}

// fillingStats returns the figures of a shard that is being filled.
func fillingStats(row catalog.ShardRow) ShardStats {
	c := row.Copy
	if c == nil {
		return ShardStats{Unknown: "it is being copied from a snapshot"}
	}
	st := ShardStats{First: c.Start, Next: c.Next, HasOffsets: true, Bytes: c.Bytes, HasBytes: true}
	if c.Records > 0 {
		st.LastAppend = c.Segment.LastTime
	}
	return st
}

// ask returns the figures of shards as their leader has them.
func (s Stats) ask(ctx context.Context, by api.Caller, leader meta.BrokerID, ids []meta.ShardID) []ShardStats {
	if leader == s.core.Self().Broker {
		return s.replicas(ctx, ids)
	}
	if s.core.Authority != nil { // The caller was authorized here, and the call is only for brokers.
		by = s.core.BrokerCaller()
	}
	hop := s.core.HopTo(by, leader)
	if hop.Address == "" {
		return unknownStats(len(ids), fmt.Sprintf("its leader, broker %s, is not running", leader))
	}
	ctx, cancel := context.WithTimeout(ctx, statsPeerWait)
	defer cancel()
	out, err := s.opts.Peers.ReplicaStats(ctx, hop, ids)
	if err == nil && len(out) != len(ids) {
		err = fmt.Errorf("it returned %d results, want %d", len(out), len(ids))
	}
	if err != nil {
		return unknownStats(len(ids), fmt.Sprintf("its leader, broker %s, did not report: %v", leader, err))
	}
	return out
}

// Replicas returns the figures of this broker's replicas of shards, in order. Only brokers call it.
func (s Stats) Replicas(ctx context.Context, by api.Caller, ids []meta.ShardID) ([]ShardStats, error) {
	if err := s.core.RequireBroker(ctx, by); err != nil {
		return nil, err
	}
	if len(ids) > maxStatsShards {
		return nil, meta.Invalidf("%d shards are too many: the maximum is %d", len(ids), maxStatsShards)
	}
	return s.replicas(ctx, ids), nil
}

func (s Stats) replicas(ctx context.Context, ids []meta.ShardID) []ShardStats {
	out := make([]ShardStats, len(ids))
	eachBounded(ctx, len(ids), func(ctx context.Context, i int) { out[i] = s.broker.ReplicaStats(ctx, ids[i]) })
	return out
}

// eachBounded calls f for 0 to n-1, statsWorkers at a time, with a context that ends after statsWait.
func eachBounded(ctx context.Context, n int, f func(context.Context, int)) {
	ctx, cancel := context.WithTimeout(ctx, statsWait)
	defer cancel()
	var g api.Workers
	g.SetLimit(statsWorkers)
	for i := range n {
		g.Go(func() error { f(ctx, i); return nil })
	}
	_ = g.Wait() // No call returns an error.
}

func unknownStats(shards int, reason string) []ShardStats {
	out := make([]ShardStats, shards)
	for i := range out {
		out[i].Unknown = reason
	}
	return out
}
