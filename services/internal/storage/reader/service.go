package reader

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/ttlcache"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/tiering"
)

// viewTimeout bounds the wait for the bucket before a cursor is opened on the leader instead.
const viewTimeout = 2 * time.Second

// Options configure a [Service]. Only Metrics and Purges are optional.
type Options struct {
	Host    Host
	Log     Log
	Catalog Catalog
	Store   *tiering.Store
	Buffers *batch.Pool // the log is read into these
	Logger  *slog.Logger
	Metrics prometheus.Registerer
	// Purges returns the list of purged streams for a shard of a feed, and nil for any other.
	Purges func(context.Context, meta.ShardID) (Purges, error)
}

// Service opens cursors on the shards that one broker can read. It is safe for concurrent use.
type Service struct {
	opts           Options
	views          *ttlcache.Cache[meta.ShardID, *view]
	starts         *ttlcache.Cache[shardBase, meta.Offset]
	timeMaps       *ttlcache.Cache[shardLineage, timeMap]
	chunks         *ttlcache.Cache[chunkKey, participant.Ranges]
	codec          batch.Codec
	watchers       watchers
	remainders     remainders
	bytes, records *prometheus.CounterVec
}

// New returns a service and registers its metrics.
func New(opts Options) *Service {
	counter := func(name, help string) *prometheus.CounterVec {
		c := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{"from"})
		if opts.Metrics != nil {
			opts.Metrics.MustRegister(c)
		}
		return c
	}
	return &Service{
		opts:     opts,
		views:    ttlcache.New[meta.ShardID, *view](ViewTTL, maxViews),
		starts:   ttlcache.New[shardBase, meta.Offset](summaryTTL, maxStarts),
		timeMaps: ttlcache.New[shardLineage, timeMap](summaryTTL, maxTimeMaps),
		chunks:   ttlcache.New[chunkKey, participant.Ranges](summaryTTL, maxChunks),
		bytes:    counter("varve_read_bytes_total", "Bytes of batches read, by source: log or bucket."),
		records:  counter("varve_read_records_total", "Records read, by source: log or bucket."),
	}
}

// Open returns an attached cursor on a shard that this broker leads or can lead. The error is
// a [meta.NotLeader] if another broker leads the shard, and a [meta.NoQuorum] if none can.
func (s *Service) Open(ctx context.Context, id meta.ShardID) (*Cursor, error) {
	c := &Cursor{service: s, id: id}
	if err := c.attach(ctx); err != nil {
		return nil, err
	}
	return c, nil
}

// OpenOn returns a cursor on a replica that leads. It starts no election, and its reads do not count as a use.
// It is for the copying of feeds, and does not hide purged copies.
func (s *Service) OpenOn(id meta.ShardID, shard Shard) *Cursor {
	c := &Cursor{service: s, id: id, mayHibernate: true, filter: purgeFilter{known: true}}
	c.attachTo(shard)
	return c
}

// OpenAt is [Service.Open] for a read that begins at an offset that may be archived. If the
// archive has the offset and this broker would need other brokers to lead the shard, or would
// have to wake it, the cursor is detached.
func (s *Service) OpenAt(ctx context.Context, id meta.ShardID, from meta.Offset) (*Cursor, error) {
	if s.opts.Host.Stopping() || needsLeader(s.opts.Host.Replica(id), from) {
		c, err := s.Open(ctx, id)
		if _, ok := errors.AsType[*meta.NoQuorum](err); !ok {
			return c, err
		}
		// The archive may have more than this broker's replica knows.
	}
	bounded, cancel := context.WithTimeout(ctx, viewTimeout)
	defer cancel()
	v, err := s.view(bounded, id)
	switch {
	case errors.Is(err, meta.ErrNotFound), errors.Is(err, tiering.ErrUnreadable):
		return nil, err
	case err != nil, v.manifest == nil, from >= v.manifest.NextOffset && !v.hibernating:
		return s.Open(ctx, id)
	}
	c := &Cursor{service: s, id: id}
	c.view.Store(v)
	c.archive.Store(s.opts.Store.NewReader(v.manifest, c.reloadView))
	return c, nil
}

// needsLeader reports whether a local replica leads its shard already, or knows of no archived
// record from the offset on.
func needsLeader(replica Shard, from meta.Offset) bool {
	if replica == nil {
		return false
	}
	if replica.Serving() {
		return true
	}
	st := replica.State()
	return st.Last > 0 && from >= st.Archived
}

// Prune frees the memory of cache entries that have expired. The broker calls it periodically.
func (s *Service) Prune() {
	s.views.Prune()
	s.starts.Prune()
	s.chunks.Prune()
	s.timeMaps.Prune()
	s.remainders.prune()
}

// count adds a page to the metrics.
func (s *Service) count(p *Page) {
	from := "log"
	if p.Cold {
		from = "bucket"
	}
	var bytes, records int
	for i := range p.Entries {
		bytes += len(p.Entries[i].Payload)
		records += recordCount(p.Entries[i].Payload)
	}
	s.bytes.WithLabelValues(from).Add(float64(bytes))
	s.records.WithLabelValues(from).Add(float64(records))
}

// NextOffset returns the offset after the last record of a stored batch.
func NextOffset(e entry.Entry) meta.Offset { return e.Offset + meta.Offset(recordCount(e.Payload)) }

// recordCount returns the number of records in a batch, which was validated when it was appended.
func recordCount(payload []byte) int {
	if len(payload) < batch.HeaderSize {
		return 0
	}
	return int(binary.BigEndian.Uint32(payload[batch.HeaderSize-4:])) // It ends the header.
}
