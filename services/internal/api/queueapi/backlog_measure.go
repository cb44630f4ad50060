package queueapi

import (
	"cmp"
	"context"
	"crypto/sha256"
	"math"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/replica"
)

// This file measures this broker's part of the backlogs of one stream.
//
// Each shard counts on one broker: its leader if it has one. Otherwise a hash selects the broker if the stream has
// queues, and it is the last leader if not. The internal shards of queues count where the first shard does.
// The reading of a hibernating shard is kept until its row changes or one of its jobs becomes due.

const (
	// measureTimeout bounds the measurement of a stream, and measureRead its reading of one backlog.
	measureTimeout, measureRead = 10 * time.Second, 2 * time.Second
	// An estimate is repeated after estimateLife, which doubles up to maxEstimateDoublings times.
	estimateLife, maxEstimateDoublings = 10 * time.Second, 13

	forever = meta.Micros(math.MaxInt64)
)

// backlogView is what one scrape knows without I/O.
type backlogView struct {
	led     map[meta.ShardID][]string // The queues in the shards that this broker leads.
	brokers []meta.BrokerID           // Those that export the figures of hibernating shards.
	now     meta.Micros
}

// selects returns the broker for a stream's shards without a leader. Few streams move when the brokers change.
func (v *backlogView) selects(stream meta.StreamName) (best meta.BrokerID) {
	var highest string
	for _, id := range v.brokers {
		if sum := sha256.Sum256([]byte(stream.String() + " " + string(id))); string(sum[:]) > highest {
			best, highest = id, string(sum[:])
		}
	}
	return best
}

// streamBacklog is the last measurement of a stream. Its maps and slices are replaced, and never modified.
type streamBacklog struct {
	shards    []catalog.ShardRow
	internal  map[meta.StreamName][]catalog.ShardRow // One entry for each queue.
	queueSet  meta.Revision                          // It changes when a queue is created or deleted.
	compacted bool

	readings map[meta.ShardID]shardReading
	brokers  []meta.BrokerID // Those of the view.
	until    meta.Micros     // The earliest of the readings.
}

// shardReading has the figures of the groups in one shard.
type shardReading struct {
	lags   map[string]uint64 // Only if this broker does not lead the shard.
	queues map[string]queue.ShardStatus

	epoch              meta.Epoch
	revision, queueSet meta.Revision
	until              meta.Micros // It holds until then, unless those revisions change.
	estimates          int         // How many readings in a row were estimates.
}

// needed reports whether the stream must stay in the index.
func (b *streamBacklog) needed() bool {
	for _, r := range b.readings {
		for _, lag := range r.lags {
			if lag > 0 {
				return true
			}
		}
	}
	return len(b.internal) > 0 || b.until != forever
}

// loadRows returns b with the current rows of a stream and of its queues.
func (c *state) loadRows(ctx context.Context, name meta.StreamName, b streamBacklog) (streamBacklog, error) {
	row, err := c.catalog.Stream(ctx, name)
	if api.IsGone(err) {
		return streamBacklog{}, nil
	} else if err != nil {
		return b, err
	}
	next := streamBacklog{readings: b.readings, compacted: row.Config.MayHaveGaps(), internal: map[meta.StreamName][]catalog.ShardRow{}}
	next.shards, err = c.catalog.Shards().Of(ctx, row)
	listErr := c.core.EachStream(ctx, meta.InternalNamespace, meta.DeadLetterPrefix(name, row.Incarnation), func(row catalog.StreamRow) {
		if err == nil && row.Shards == queue.InternalShards {
			next.queueSet += row.Revision
			next.internal[row.Name], err = c.catalog.Shards().Of(ctx, row)
		}
	})
	if err = cmp.Or(err, listErr); err != nil {
		return b, err
	}
	return next, nil
}

// measurement renews a streamBacklog.
type measurement struct {
	*state
	view *backlogView
	last streamBacklog
}

// run keeps the last reading of a shard that fails, and returns the first error.
func (m *measurement) run(ctx context.Context) (streamBacklog, error) {
	next := m.last
	next.readings, next.brokers, next.until = map[meta.ShardID]shardReading{}, m.view.brokers, forever
	read := func(rows []catalog.ShardRow, groups []string) error {
		readings, err := api.InParallel(len(rows), func(i int) (shardReading, error) { return m.read(ctx, &rows[i], groups[i]) })
		for i, r := range readings {
			next.readings[rows[i].ID], next.until = r, min(next.until, r.until)
		}
		return err
	}
	own := slices.DeleteFunc(slices.Clone(next.shards), func(row catalog.ShardRow) bool { return !m.owns(&row) })
	if len(own) == 0 {
		return next, nil
	}
	err := read(own, make([]string, len(own)))
	var internal []catalog.ShardRow
	var groups []string
	first := next.shards[0].ID
	for group := range next.readings[first].queues {
		for _, row := range next.internal[meta.DeadLetterStream(first.Stream, first.Incarnation, group)] {
			if !hasNoReplicas(row.State) || row.Base.Next > 0 {
				internal, groups = append(internal, row), append(groups, group)
			}
		}
	}
	err = cmp.Or(err, read(internal, groups))
	return next, err
}

func (m *measurement) owns(row *catalog.ShardRow) bool {
	if _, running := m.broker.Registry().Find(row.Leader.Broker); running {
		return row.Leader.Broker == m.core.Self().Broker
	} else if len(m.last.internal) > 0 {
		return row.State != catalog.ShardFilling && m.view.selects(row.ID.Stream) == m.core.Self().Broker
	}
	last, known := m.last.readings[row.ID]
	return known && last.epoch == row.Epoch
}

// read returns the current reading of a shard. The group is set for an internal shard.
func (m *measurement) read(ctx context.Context, row *catalog.ShardRow, group string) (shardReading, error) {
	last := m.last.readings[row.ID]
	unchanged := last.revision == row.Revision && last.queueSet == m.last.queueSet
	if unchanged && m.view.now < last.until {
		return last, nil
	}
	r := shardReading{epoch: row.Epoch, revision: row.Revision, queueSet: m.last.queueSet, queues: map[string]queue.ShardStatus{}}
	if hasNoReplicas(row.State) {
		r.until = forever
	}
	groups, err := m.readGroups(ctx, row, group, &r)
	first := m.last.shards[0].ID
	for i := 0; i < len(groups) && err == nil; i++ {
		var st queue.ShardStatus
		q := queue.Ref{Stream: first.Stream, Incarnation: first.Incarnation, Group: groups[i]}
		st, err = m.status(ctx, q, row.ID)
		r.queues[q.Group] = st
		r.endsAt(st.NextDue, 0)
		r.endsAt(st.ProbingUntil, 0)
		if st.Estimated && hasNoReplicas(row.State) {
			if unchanged {
				r.estimates = min(last.estimates+1, maxEstimateDoublings)
			}
			r.endsAt(m.view.now+meta.Micros(estimateLife.Microseconds()<<r.estimates), 0)
		}
	}
	if err != nil {
		last.until, last.epoch = 0, row.Epoch
		return last, err
	}
	return r, nil
}

// status returns the status of a queue in one shard. Unlike in a description, its OldestReady includes the blocked
// jobs, so that an alert on their age also fires for a key that is stuck.
func (m *measurement) status(ctx context.Context, q queue.Ref, id meta.ShardID) (queue.ShardStatus, error) {
	request := queue.StatusRequest{Read: measureRead}
	plain, err := queue.Ask(ctx, m.queueHost.Route, q, id, request)
	if err != nil {
		return queue.ShardStatus{}, err
	}
	if plain.Result.Settings.Ordered != queue.On || plain.Result.Ready() == 0 {
		return plain.Result.ShardStatus, nil
	}
	request.CountBlocked = true
	counted, err := queue.Ask(ctx, m.queueHost.Route, q, id, request)
	counted.Result.OldestReady = plain.Result.OldestReady
	return counted.Result.ShardStatus, err
}

// readGroups returns the queues of a shard. It adds to r what only the positions show.
func (m *measurement) readGroups(ctx context.Context, row *catalog.ShardRow, group string, r *shardReading) ([]string, error) {
	queues, led := m.view.led[row.ID]
	if hasNoReplicas(row.State) || !led && group == "" && len(m.last.internal) > 0 {
		stored, err := m.broker.Positions(ctx, row.ID, "")
		if err != nil {
			return nil, err
		}
		queues, r.lags = nil, map[string]uint64{}
		visible := stored.With(stored.Transactions).Visible()
		for _, p := range stored.Groups {
			if r.lags[p.Group] = p.Unfinished(stored.Start, visible); m.last.compacted {
				r.lags[p.Group] -= m.core.CompactedLag(ctx, row.ID, &p, stored.Start, visible)
			}
			if p.Queue != nil {
				queues = append(queues, p.Group)
				r.endsAtNextRetry(p.Queue)
			}
		}
	}
	if group != "" {
		return []string{group}, nil
	} else if row.ID.Shard == 0 || len(queues) >= len(m.last.internal) {
		return queues, nil
	}
	// The shard is new, and no worker has brought the queues to it.
	return m.opts.ListQueues(ctx, row.ID.Stream, row.ID.Incarnation)
}

// endsAt makes the reading end at a time, if that is later than after.
func (r *shardReading) endsAt(at, after meta.Micros) {
	if at > after {
		r.until = min(r.until, at)
	}
}

func (r *shardReading) endsAtNextRetry(q *replica.Queue) {
	now := meta.MicrosOf(time.Now())
	for _, failed := range q.Ranges {
		r.endsAt(failed.RetryAt, now)
	}
	for _, held := range q.Jobs.Holds {
		if held.Serial == 0 {
			r.endsAt(held.Until, now)
		}
	}
}
