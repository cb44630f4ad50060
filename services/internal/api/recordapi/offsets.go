package recordapi

import (
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

// The operations of this file and of [Fetcher] serve clients that poll and that find the leaders
// themselves. They are never forwarded, create no stream, and wake no hibernating shard.

// The errors for a request that names the leader epoch which its client believes to be current. An
// earlier epoch of the same lineage is no error, because that lineage has lost no record since.
var (
	// ErrLineageEnded says that the shard was restored or abandoned since that epoch. The client must
	// check its position with [OffsetEpochEnd].
	ErrLineageEnded = meta.Errorf(meta.ErrUnavailable, "the leader epoch belongs to an earlier lineage of the shard: check the position and try again")
	// ErrEpochAhead says that the shard has not reached that epoch.
	ErrEpochAhead = meta.Errorf(meta.ErrUnavailable, "the leader epoch is higher than the shard's: refresh it and try again")
	// ErrOtherHistory says that the epoch is of a higher lineage in another cluster, such as an earlier restore of the
	// same backup. Most clients never accept a lower epoch, so they would retry for ever after the errors above.
	ErrOtherHistory = meta.Errorf(meta.ErrInvalid, "the leader epoch belongs to another history of the shard: restart the client")
)

func checkLeaderEpoch(believed, current meta.LeaderEpoch) error {
	switch {
	case believed > current && believed.Lineage() > current.Lineage()+1: // An abandon may just be opening the next one.
		return ErrOtherHistory
	case believed > current:
		return ErrEpochAhead
	case believed >= 0 && believed.Lineage() != current.Lineage():
		return ErrLineageEnded
	}
	return nil
}

// OffsetKind says which offset of a shard is wanted.
type OffsetKind uint8

// The kinds of offsets.
const (
	OffsetTail           OffsetKind = iota // The offset after the last record.
	OffsetStart                            // The first offset that can be read.
	OffsetCreated                          // The first record whose create time is not before Time.
	OffsetLargestCreated                   // The first record that has the largest create time.
	// OffsetEpochEnd is the offset below which the shard still has the records that a client may have
	// read in the leader epoch Of. It is the tail unless the shard was restored or abandoned since.
	OffsetEpochEnd
)

// OffsetRequest looks up one offset.
type OffsetRequest struct {
	api.ShardRef
	Kind OffsetKind
	Time int64            // In milliseconds.
	Of   meta.LeaderEpoch // See OffsetEpochEnd.
	// Believed is the leader epoch that the client knows, or [meta.NoLeaderEpoch].
	Believed meta.LeaderEpoch
	// Committed takes the stable offset for the tail, and finds no record from there on.
	Committed bool
}

// FoundOffset is the result of a look-up.
type FoundOffset struct {
	Found  bool // False if no record matches, or if the shard's lineage has not reached the leader epoch.
	Offset meta.Offset
	Time   int64            // The record's create time, for the kinds that find a record.
	Epoch  meta.LeaderEpoch // The shard's current leader epoch.
}

// FindOffset looks up an offset of a shard that this broker leads or that hibernates. The result
// covers all records that were committed before the call.
func (s Records) FindOffset(ctx context.Context, by api.Caller, r OffsetRequest) (out FoundOffset, err error) {
	by = by.AsLookup()
	defer s.core.Complete(ctx, &err)
	name, incarnation, err := s.core.AuthorizeStream(ctx, by, access.Read, r.Stream)
	if err != nil {
		return out, err
	}
	shard, head, err := s.core.OpenPassive(ctx, api.ShardName{Stream: name, Shard: r.Shard}, incarnation, nil, nil)
	if err != nil {
		return out, err
	}
	defer shard.Close()
	shard.ShowUncommitted(true)
	tail := head.Tail
	if r.Committed {
		tail = head.Stable()
	}
	out.Epoch = head.LeaderEpoch()
	// Clients repeat a failed check of their position without telling the application. Their next fetch tells it.
	if err := checkLeaderEpoch(r.Believed, out.Epoch); err != nil && (r.Kind != OffsetEpochEnd || !errors.Is(err, ErrOtherHistory)) {
		return out, err
	}
	var record *reader.Created
	switch r.Kind {
	case OffsetTail:
		out.Offset, out.Found = tail, true
	case OffsetStart:
		out.Offset, err = shard.Start(ctx)
		out.Found = true
	case OffsetCreated, OffsetLargestCreated:
		record, err = s.findByTime(ctx, shard, head, &r)
	case OffsetEpochEnd:
		if out.Found = r.Of >= 0 && (r.Of <= out.Epoch || r.Of.Lineage() != out.Epoch.Lineage()); out.Found {
			out.Offset, err = s.epochEnd(ctx, shard, head, r.Of)
		}
	default:
		err = meta.Invalidf("offset kind %d is not known", r.Kind)
	}
	if record != nil && (!r.Committed || record.Offset < tail) {
		out.Found, out.Offset, out.Time = true, record.Offset, record.Time
	}
	return out, err
}

// epochEnd implements [OffsetEpochEnd].
func (c *state) epochEnd(ctx context.Context, shard *reader.Passive, head reader.Head, of meta.LeaderEpoch) (meta.Offset, error) {
	lineage := of.Lineage()
	if lineage == head.LeaderEpoch().Lineage() {
		return head.Tail, nil
	}
	row, err := c.catalog.Shard(ctx, shard.ID())
	if err != nil {
		return 0, err
	}
	if row.Lineage != head.Lineage {
		return 0, meta.Errorf(meta.ErrUnavailable, "shard %s is changing its lineage: try again", row.ID)
	}
	timeline, err := c.catalog.Timelines().Get(ctx, row)
	if err != nil {
		return 0, err
	}
	if i := slices.IndexFunc(timeline.Forks, func(f meta.Fork) bool { return meta.LeaderEpochOf(f.Lineage, 0).Lineage() == lineage }); i >= 0 {
		return timeline.Forks[i].Next, nil
	}
	// A restore that the timeline omits, although it reaches back that far, began another history at an unknown offset.
	generation := lineage.Generation()
	_, covered := timeline.Parent(meta.NewLineage(generation+1, 0))
	if of > head.LeaderEpoch() || covered && generation > 1 {
		return shard.Start(ctx)
	}
	// Before format level 4, a restore kept only the cut that it made itself. The records still show the earlier ones.
	return shard.FindLineageEnd(ctx, of, head.Tail)
}
