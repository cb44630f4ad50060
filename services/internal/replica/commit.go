package replica

import (
	"errors"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// CommitDetail holds the parts of a [ProposePosition] that need format level 2.
type CommitDetail struct {
	Stamp       entry.Stamp // The commit is refused if the shard holds a higher stamp.
	Keep        bool        // Only raise the stamp, and keep the position or its absence.
	Metadata    string
	LeaderEpoch uint32
	// Queue, unless it is zero, makes a new group a queue with these settings. It changes nothing
	// if the group is a queue already.
	Queue entry.QueueSettings

	// Sequence, unless it is zero, orders commits that have the same stamp. Such a commit stores its
	// offset whether that is behind the position or beyond the tail. If it changes only the stamp,
	// it is stored only where the shard's stamp is from before the generation Since.
	Sequence, Since uint64

	Checked uint64 // It is for the driver, which refuses the commit if its stamp may be out of date.
}

// StaleStamp is the error of a commit whose stamp is lower than the one that the shard holds.
type StaleStamp struct {
	Group       string
	Given, Held entry.Stamp
}

func (e *StaleStamp) Error() string {
	return fmt.Sprintf("group %s: the shard was assigned to another member after this member got it: join the group again", e.Group)
}

// Is makes the error a [meta.ErrConflict].
func (e *StaleStamp) Is(kind error) bool { return kind == meta.ErrConflict }

// WrongMode is the error of using a queue as a consumer group, or the other way round.
type WrongMode struct {
	Group string
	Queue bool // Whether the existing group is a queue.
}

func (e *WrongMode) Error() string {
	if e.Queue {
		return fmt.Sprintf("group %s is a queue on this stream, so it cannot commit positions: use another group name, or delete the queue", e.Group)
	}
	return fmt.Sprintf("group %s is a consumer group on this stream, so it cannot be a queue: use another group name, or delete the group", e.Group)
}

// ErrWrongMode matches every [WrongMode].
var ErrWrongMode = errors.New("a group cannot be both a queue and a consumer group")

// Is makes the error an [ErrWrongMode].
func (e *WrongMode) Is(kind error) bool { return kind == ErrWrongMode }

// Unchanged reports whether a [ProposePosition] would succeed without changing the state.
func (s *State) Unchanged(p *Propose) bool {
	held := s.table.position(p.Group)
	want, err := held.commit(p, s.start, s.next)
	return err == nil && want == held && p.Begin == nil
}

// commit returns the position that a proposal asks for in a shard with the given ends. The result
// equals held if the proposal changes nothing. Its time is 0 if the position itself changes.
func (held Position) commit(p *Propose, start, next meta.Offset) (Position, error) {
	var d CommitDetail
	if p.Detail != nil {
		d = *p.Detail
	}
	creates, stamped := d.Queue.Valid(), d.Stamp != entry.Stamp{}
	switch {
	case creates && held.Queue != nil:
		return held, nil
	case creates && !held.absent(), held.Queue != nil && (d != CommitDetail{} || !p.Forget && !p.Rewind):
		return held, &WrongMode{Group: p.Group, Queue: held.Queue != nil}
	case stamped && d.Stamp.Compare(held.Stamp) < 0, d.Sequence != 0 && d.Stamp == held.Stamp && d.Sequence < held.sequence:
		return held, &StaleStamp{Group: p.Group, Given: d.Stamp, Held: held.Stamp}
	case d.Sequence != 0:
		return held.commitInSequence(p, next), nil
	case stamped && d.Stamp != held.Stamp:
		held.Stamp, held.sequence = d.Stamp, 0
	}
	at := min(held.Committed(), next)
	want := Position{Group: p.Group, Offset: p.Start, Stamp: held.Stamp, sequence: held.sequence, Metadata: d.Metadata, LeaderEpoch: d.LeaderEpoch}
	want.transacted = min(held.transacted, p.Start)
	switch {
	case d.Keep:
		if held.ahead != 0 { // The new owner reads from here, so the position must not move on with the tail.
			held.Offset, held.ahead = at, 0
		}
		return held, nil
	case p.Forget:
		want = Position{Group: p.Group, Stamp: d.Stamp, unset: true}
	case p.Start > next:
		return held, &meta.OffsetOutOfRange{Asked: p.Start, Start: start, End: next}
	case creates:
		want = Position{Group: p.Group, Offset: max(p.Start, start), Queue: Queue{Settings: d.Queue}.measured()}
	case held.Queue != nil: // A reset forgets what was processed.
		want.Offset, want.Queue = max(p.Start, start), Queue{Settings: held.Queue.Settings}.measured()
		want.noteReset()
	}
	timeless := held
	timeless.Time = 0
	switch {
	case want == timeless:
		return held, nil // The commit was sent twice.
	case p.ExpectedOffset != nil && *p.ExpectedOffset != at && !held.wasAtBeforeGap(*p.ExpectedOffset):
		return held, meta.Errorf(meta.ErrConflict, "group %s was moved by another client: %w", p.Group, &meta.ConditionFailed{Expected: *p.ExpectedOffset, Actual: at})
	case !p.Forget && !p.Rewind && p.Start < at:
		return held, nil // A late commit never moves a group backwards.
	}
	return want, nil
}

// commitInSequence is commit for a proposal that has a sequence and is not stale.
func (held Position) commitInSequence(p *Propose, next meta.Offset) Position {
	d := p.Detail
	want := Position{Group: p.Group, Stamp: d.Stamp, sequence: d.Sequence}
	switch same := !held.unset && held.Committed() == p.Start && held.Metadata == d.Metadata && held.LeaderEpoch == d.LeaderEpoch; {
	case p.Forget && held.unset:
		return held
	case p.Forget:
		want.unset = true
		return want
	case same && held.Stamp.Compare(entry.Stamp{Lineage: d.Stamp.Lineage, Generation: d.Since}) >= 0:
		return held
	case p.Start > next:
		want.ahead = p.Start
	}
	want.transacted = min(held.transacted, p.Start)
	want.Offset, want.Metadata, want.LeaderEpoch = min(p.Start, next), d.Metadata, d.LeaderEpoch
	return want
}

// crowdedMetadata is the length to which the metadata of a position may grow under [Propose.Crowded].
const crowdedMetadata = 64

// proposePosition checks a commit against the end of the log, and appends it if it changes anything.
func (r *Replica) proposePosition(p *Propose) {
	if err := r.validateCommit(p); err != nil {
		r.refuse(p.ID, err)
		return
	}
	held := r.d.position(p.Group)
	want, err := r.wantedPosition(p, held)
	keepsCancelled := resetKeepsCancellations(p, &held, &want)
	if keepsCancelled {
		want = want.withCancellationsOf(held.Queue, r.d.tail.next)
	}
	if err == nil && !p.Internal { // Those are few and small, and no client may keep them out.
		err = r.admit(&held, &want)
		if err == nil && p.Crowded && held.absent() && !want.absent() {
			err = r.crowded("group")
		} else if err == nil && p.Crowded && len(want.Metadata) > max(len(held.Metadata), crowdedMetadata) {
			err = r.crowded("metadata of a position")
		}
	}
	switch {
	case r.closed():
		r.negative(p.ID, meta.Errorf(meta.ErrUnavailable, "shard %s: %w", r.shard, errClosed), false)
	case p.Lineage != 0 && p.Lineage != r.d.lineage:
		r.refuse(p.ID, meta.Errorf(meta.ErrConflict, "group %s has read lineage %s of shard %s, which now has lineage %s", p.Group, meta.Hex(p.Lineage), r.shard, meta.Hex(r.d.lineage)))
	case err != nil:
		r.negative(p.ID, err, false)
	case p.Begin != nil:
		r.proposePending(p, &want)
	case want == held:
		r.unchanged(p.ID)
	case want.extended():
		g := want.payload()
		g.KeepsCancelled = keepsCancelled
		r.command(p, entry.Group, g.AppendTo(nil))
	default:
		r.command(p, entry.Position, entry.PositionPayload{Group: p.Group, Forget: want.unset, Offset: want.Offset}.Encode())
	}
}

func (r *Replica) validateCommit(p *Propose) error {
	switch d := p.Detail; {
	case d == nil:
	case len(d.Metadata) > entry.MaxMetadata:
		return meta.Invalidf("the metadata of the position has %d bytes: the maximum is %d", len(d.Metadata), entry.MaxMetadata)
	case d.Sequence != 0 && (d.Stamp == entry.Stamp{} || p.Start > meta.MaxOffset):
		return meta.Invalidf("a commit with a sequence needs a stamp and a valid offset")
	case d.Queue != entry.QueueSettings{} && (!d.Queue.Valid() || *d != CommitDetail{Queue: d.Queue} || p.Forget):
		return meta.Invalidf("a new queue needs all of its settings and nothing else")
	}
	if p.Internal {
		return entry.ValidateStoredGroup(p.Group)
	}
	return meta.ValidateGroup(p.Group)
}

// ErrGroupsFull says that a shard has no space for a position.
var ErrGroupsFull = meta.Errorf(meta.ErrExhausted, "delete groups that are not used any more")

// admit returns an error if the shard has no space for a change of a position. A change that does
// not make the position larger is always admitted.
//
// Positions have their own budget, [Limits.Groups]. They also share an archive mark with the
// producers, which leave them at least groupReserve bytes.
func (r *Replica) admit(held, want *Position) error {
	growth := want.size() - held.size()
	if growth <= 0 {
		return nil
	}
	if groups, _ := r.d.groupsAtEnd(); held.absent() && groups >= maxGroups {
		return meta.Errorf(meta.ErrExhausted, "shard %s has reached its limit of group positions: %w", r.shard, ErrGroupsFull)
	}
	return r.admitBytes(growth)
}

// admitBytes returns an error if the state of groups and transactions cannot grow by some bytes.
func (r *Replica) admitBytes(growth int) error {
	_, bytes := r.d.groupsAtEnd()
	if bytes += growth; bytes > r.cfg.Limits.Groups || bytes > groupReserve && bytes+r.d.producerBytes() > defaultTableHard+groupReserve {
		return meta.Errorf(meta.ErrExhausted, "shard %s has no space left for the state of its groups (%d bytes): %w", r.shard, bytes, ErrGroupsFull)
	}
	return nil
}

// GroupsCrowded reports whether the groups have used three quarters of the space that the default
// limits give them.
func (d *Durable) GroupsCrowded() bool {
	limit := min(defaultGroups, max(groupReserve, defaultTableHard+groupReserve-d.producerBytes()))
	return d.state.table.groupBytes > limit/4*3
}

// groupsAtEnd returns the most groups, and the most bytes of them, that the table has while the
// pending entries are being committed. The bytes include the state of transactions.
func (d *Durable) groupsAtEnd() (groups, bytes int) {
	t := &d.state.table
	waiting, _ := d.tail.transactions.Waiting()
	return len(t.positions) + waiting + len(d.over.byName().groups), t.groupBytes + d.over.byName().groupBytes + d.tail.transactions.Bytes()
}

// producerBytes returns the most bytes that the producers take once the pending entries are committed.
func (d *Durable) producerBytes() int {
	t := &d.state.table
	return t.bytes - t.groupBytes + len(d.over.last)*clientSize + d.over.len()*storedSize
}

// producerLimit returns the size from which a producer that is, or is not, in the table is refused.
func (r *Replica) producerLimit(known bool) int {
	_, groups := r.d.groupsAtEnd()
	limit := min(r.cfg.Limits.TableHard, defaultTableHard+groupReserve-groups)
	if !known {
		return min(limit, r.cfg.Limits.TableSoft)
	}
	return limit
}
