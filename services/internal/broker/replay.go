package broker

import (
	"context"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/wal"
)

// recovered is a shard as the log gave it back.
type recovered struct {
	id     meta.ShardID
	state  *replica.Durable
	broken error // its entries can't be read

	corrupt bool // some entries are unreadable
	// cut says that the state ends before an unreadable entry, which could not be folded.
	// Later entries are passed over, but later promises count.
	cut bool
}

// replay folds the log into the shards' durable states, by the same Apply that
// the live core uses.
type replay struct {
	shards map[wal.ShardNumber]*recovered
}

func (r *replay) Section(n wal.ShardNumber, id meta.ShardID, blob []byte) error {
	d, err := replica.DecodeDurable(blob)
	if err != nil {
		return fmt.Errorf("checkpoint: shard %s: %w", id, err)
	}
	r.shards[n] = &recovered{id: id, state: d}
	return nil
}

func (r *replay) Bound(n wal.ShardNumber, id meta.ShardID) error {
	r.shards[n] = &recovered{id: id, state: replica.NewDurable()}
	return nil
}

func (r *replay) Record(n wal.ShardNumber, rec wal.Record) error {
	if rec.Kind == wal.Forget {
		delete(r.shards, n)
		return nil
	}
	s, ok := r.shards[n]
	if !ok {
		return meta.Errorf(meta.ErrCorrupt, "log: found a record for unknown shard number %d", n)
	}
	out := replica.Record{Entry: rec.Entry, LSN: rec.LSN, Data: rec.Data}
	switch rec.Kind {
	case wal.Entry:
		out.Kind = replica.KindEntry
	case wal.Truncate:
		out.Kind = replica.KindTruncate
	case wal.State:
		out.Kind = replica.KindState
	case wal.Base:
		out.Kind = replica.KindBase
	default:
		return meta.Errorf(meta.ErrCorrupt, "log: shard %s: a record of unknown kind %d", s.id, rec.Kind)
	}
	if s.cut && rec.Kind != wal.State {
		if rec.Kind == wal.Entry || rec.Kind == wal.Truncate && rec.LSN > s.state.Last() {
			return nil
		}
		s.cut = false // the record removes the unreadable entry
	}
	if err := s.state.Apply(&out); err != nil {
		return fmt.Errorf("log: shard %s: %w", s.id, err)
	}
	return nil
}

func (r *replay) Broken(n wal.ShardNumber, why error) error {
	s, ok := r.shards[n]
	if !ok {
		return meta.Errorf(meta.ErrCorrupt, "log: unknown shard number %d is corrupt: %w", n, why)
	}
	s.broken = why
	s.state.Break()
	return nil
}

// Unreadable is wal.DamageReplayer's.
func (r *replay) Unreadable(n wal.ShardNumber, _ *wal.Damage) error {
	r.shards[n].corrupt = true
	return nil
}

// Skipped is wal.DamageReplayer's.
func (r *replay) Skipped(n wal.ShardNumber, _ *wal.Damage) error {
	r.shards[n].corrupt, r.shards[n].cut = true, true
	return nil
}

// Replayed is a replica as a log holds it.
type Replayed struct {
	ID      meta.ShardID
	Number  wal.ShardNumber
	State   *replica.Durable
	Damaged bool // some of its entries cannot be read
}

// ReplayLog opens a log without a broker. The caller closes it.
func ReplayLog(ctx context.Context, o wal.Options) (_ *wal.Log, replicas []Replayed, _ error) {
	found := &replay{shards: map[wal.ShardNumber]*recovered{}}
	o.Replay = found
	log, err := wal.Open(ctx, o)
	if err != nil {
		return nil, nil, err
	}
	for n, r := range found.shards {
		start, _ := log.Bounds(n)
		r.state.CommitDropped(start)
		replicas = append(replicas, Replayed{r.id, n, r.state, r.corrupt || r.broken != nil})
	}
	return log, replicas, nil
}
