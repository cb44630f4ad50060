package streamapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/broker"
)

// This file counts the records that new settings would delete now, and that the present ones keep. Retention removes
// whole segments, so some of those go a little later. What cannot be counted is taken for a loss.

const (
	// countTimeout bounds the counting for one request.
	countTimeout = 10 * time.Second
	// countedAtOnce is about how many shards of a namespace are measured together.
	countedAtOnce = 1000
)

// tightening is a stream with settings under which it keeps less.
type tightening struct {
	stream api.Stream
	next   api.StreamConfig // The effective settings after the change.
}

// loss is the effect of new settings on the records that exist.
type loss struct {
	deleted   uint64
	compacted uint64 // Records that are no longer protected from compaction.
	estimated bool
	streams   int
	example   meta.StreamName // The first of those streams.
	uncounted error           // Why some records could not be counted.
}

func (l *loss) add(other loss) {
	l.deleted += other.deleted
	l.compacted += other.compacted
	l.estimated = l.estimated || other.estimated
	if l.streams == 0 {
		l.example = other.example
	}
	l.streams += other.streams
	if l.uncounted == nil {
		l.uncounted = other.uncounted
	}
}

// refusal returns nil if nothing is lost. Scope names the stream or the namespace.
func (l *loss) refusal(scope string) error {
	if l.streams == 0 && l.uncounted == nil {
		return nil
	}
	if l.streams == 0 {
		return meta.Errorf(meta.ErrUnconfirmed, "the new settings may delete records of %s now, which cannot be counted (%v)", scope, l.uncounted)
	}
	if l.deleted == 0 {
		return meta.Errorf(meta.ErrUnconfirmed, "the new settings let compaction remove up to %s of %s now", unit.Count(l.compacted, "record"), scope)
	}
	amount := unit.Count(l.deleted, "record")
	if l.uncounted != nil {
		amount = "at least " + amount
	} else if l.estimated {
		amount = "about " + amount
	}
	return meta.Errorf(meta.ErrUnconfirmed, "the new retention deletes %s of %s now", amount, scope)
}

// refuseLossyConfig returns [meta.ErrUnconfirmed] if a new configuration of a stream would delete records now.
func (s *state) refuseLossyConfig(ctx context.Context, row catalog.StreamRow, config api.StreamConfig) error {
	if config.SameRetention(row.Config) {
		return nil
	}
	ns, err := s.catalog.Namespace(ctx, row.Name.Namespace)
	if err != nil {
		return err
	}
	change := tightening{s.broker.Streams().Effective(row, ns.Config), s.effectiveOf(row, config, ns.Config)}
	ctx, cancel := withCountTimeout(ctx)
	defer cancel()
	var lost loss
	if keepsLess(change.next, change.stream.Effective) {
		lost = s.countLoss(ctx, []tightening{change})
	}
	forRecords := lost.refusal("stream " + row.Name.String())
	forWork := s.refuseLossyDeadline(ctx, &change)
	if forRecords != nil && forWork != nil { // One confirmation covers both.
		return meta.Errorf(meta.ErrUnconfirmed, "%v, and %v", forRecords, forWork)
	}
	return cmp.Or(forRecords, forWork)
}

// refuseLossyDefaults is refuseLossyConfig for the streams that inherit from a namespace.
func (s *state) refuseLossyDefaults(ctx context.Context, ns catalog.NamespaceRow, config catalog.NamespaceConfig) error {
	before := s.effectiveOf(catalog.StreamRow{}, api.StreamConfig{}, ns.Config)
	after := s.effectiveOf(catalog.StreamRow{}, api.StreamConfig{}, config)
	if !keepsLess(after, before) && !keepsLess(config.Defaults, ns.Config.Defaults) {
		return nil
	}
	ctx, cancel := withCountTimeout(ctx)
	defer cancel()
	var lost loss
	var pending []tightening
	var shards uint32
	err := s.broker.Streams().Each(ctx, meta.StreamName{Namespace: ns.Name}, func(st *api.Stream) error {
		next := s.effectiveOf(st.StreamRow, st.Config, config)
		if !keepsLess(next, st.Effective) {
			return nil
		}
		pending = append(pending, tightening{*st, next})
		shards += st.Shards
		if shards >= countedAtOnce {
			lost.add(s.countLoss(ctx, pending))
			pending, shards = nil, 0
		}
		return ctx.Err()
	})
	lost.add(s.countLoss(ctx, pending))
	lost.add(loss{uncounted: err})
	switch lost.streams {
	case 0:
		return lost.refusal("namespace " + ns.Name)
	case 1:
		return lost.refusal("stream " + lost.example.String())
	}
	return lost.refusal(fmt.Sprintf("%s and %s", lost.example, unit.Count(lost.streams-1, "other stream")))
}

// withCountTimeout leaves the caller at least half of its time.
func withCountTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	limit := countTimeout
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	return context.WithTimeout(ctx, limit)
}

// keepsLess reports whether the first effective settings remove some records sooner than the second.
func keepsLess(next, now api.StreamConfig) bool {
	return api.Tighter(next.RetentionAge, now.RetentionAge) ||
		api.Tighter(next.RetentionBytes, now.RetentionBytes) ||
		api.Tighter(next.RetentionRecords, now.RetentionRecords) ||
		compactsSooner(next, now)
}

// compactsSooner ignores a change of Compact itself, which only a request that names it can make.
func compactsSooner(next, now api.StreamConfig) bool {
	return next.Compact && now.Compact && (next.CompactionLag < now.CompactionLag || next.DeleteRetention < now.DeleteRetention)
}

func (s *state) countLoss(ctx context.Context, changes []tightening) loss {
	if len(changes) == 0 {
		return loss{}
	}
	streams := make([]api.Stream, len(changes))
	for i := range changes {
		streams[i] = changes[i].stream
	}
	figures, err := s.figures(ctx, streams)
	if err != nil {
		return loss{uncounted: err}
	}
	now := s.broker.Clock().LikelyTime().Time()
	losses, _ := api.InParallel(len(changes), func(i int) (loss, error) { // No call returns an error.
		return s.lossOfStream(ctx, &changes[i], figures[i], now), nil
	})
	var total loss
	for _, lost := range losses {
		total.add(lost)
	}
	return total
}

func (s *state) lossOfStream(ctx context.Context, change *tightening, shards []broker.ShardStats, now time.Time) loss {
	losses, _ := api.InParallel(len(shards), func(i int) (loss, error) { // No call returns an error.
		shard := measuredShard{ShardStats: shards[i], id: change.stream.Shard(uint32(i)), records: s.records, now: now}
		lost, err := shard.lossOf(ctx, change.next, change.stream.Effective)
		if err != nil {
			lost.uncounted = fmt.Errorf("shard %d of stream %s: %w", i, change.stream.Name, err)
		}
		return lost, nil
	})
	var total loss
	for _, lost := range losses {
		total.add(lost)
	}
	if total.deleted+total.compacted > 0 {
		total.streams, total.example = 1, change.stream.Name
	}
	return total
}

// measuredShard finds the offsets at which settings cut a shard.
type measuredShard struct {
	broker.ShardStats
	id      meta.ShardID
	records Records
	now     time.Time
}

func (m *measuredShard) lossOf(ctx context.Context, next, now api.StreamConfig) (loss, error) {
	if !m.HasOffsets {
		return loss{}, errors.New(m.Unknown)
	}
	if m.First == m.Next {
		return loss{}, nil
	}
	if next.KafkaRules && api.Tighter(next.RetentionAge, now.RetentionAge) {
		return loss{}, errors.New("its retention goes by the records' own timestamps")
	}
	kept, err := m.firstRetained(ctx, now)
	if err != nil {
		return loss{}, err
	}
	keeps, err := m.firstRetained(ctx, next)
	if err != nil {
		return loss{}, err
	}
	lost := loss{deleted: uint64(max(keeps, kept) - kept), estimated: next.RetentionBytes != 0 || now.EverCompacted()}
	if compactsSooner(next, now) {
		lost.compacted, err = m.unprotected(ctx, next, now)
	}
	return lost, err
}

// firstRetained returns the first offset that a retention keeps. For a limit in bytes, it takes all records to be equally large.
func (m *measuredShard) firstRetained(ctx context.Context, c api.StreamConfig) (meta.Offset, error) {
	keep := m.Next - m.First
	if c.RetentionRecords != 0 {
		keep = min(keep, meta.Offset(c.RetentionRecords))
	}
	if c.RetentionBytes != 0 && !m.HasBytes {
		return 0, errors.New(m.Unknown)
	}
	if c.RetentionBytes != 0 && uint64(c.RetentionBytes) < m.Bytes {
		keep = min(keep, meta.Offset(float64(m.Next-m.First)*float64(c.RetentionBytes)/float64(m.Bytes)))
	}
	if c.RetentionAge == 0 {
		return m.Next - keep, nil
	}
	young, err := m.firstYoungerThan(ctx, c.RetentionAge)
	return max(m.Next-keep, young), err
}

// unprotected counts the records that only the new settings let compaction remove.
func (m *measuredShard) unprotected(ctx context.Context, next, now api.StreamConfig) (uint64, error) {
	from, err := m.firstYoungerThan(ctx, now.CompactionLag)
	if err != nil {
		return 0, err
	}
	to, err := m.firstYoungerThan(ctx, next.CompactionLag)
	if err != nil {
		return 0, err
	}
	if next.DeleteRetention >= now.DeleteRetention {
		return uint64(max(to, from) - from), nil
	}
	// A null value stays for a time after a compaction, so any record that is older than that time may go.
	old, err := m.firstYoungerThan(ctx, next.DeleteRetention)
	return uint64(max(old-m.First, max(to, from)-from)), err
}

func (m *measuredShard) firstYoungerThan(ctx context.Context, age time.Duration) (meta.Offset, error) {
	since := m.now.Add(-age)
	if m.LastAppend != 0 && m.LastAppend.Time().Before(since) {
		return m.Next, nil
	}
	at, err := m.records.OffsetAt(ctx, m.id, since)
	return min(max(at, m.First), m.Next), err
}
