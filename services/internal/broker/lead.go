package broker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/repair"
)

// attempt is one acquisition of leadership, shared by all who wait for it.
type attempt struct {
	done   chan struct{} // closed at the end; err is set before
	err    error
	notify chan struct{} // holds one token: the core's status changed
}

func newAttempt() *attempt {
	return &attempt{done: make(chan struct{}), notify: make(chan struct{}, 1)}
}

func (a *attempt) changed() { job.Notify(a.notify) }

// ledFor is how long another broker's leadership is believed without another look. Who is
// sent there too late is sent back.
const ledFor = 250 * time.Millisecond

// leadTimeout bounds one acquisition: reading the row, granting, two syncs.
const leadTimeout = 30 * time.Second

// lead makes this broker's replica the serving leader of its shard, or says why
// it can't. Most calls return at once. Cancelling ctx ends the wait, not the
// acquisition.
func (s *shard) lead(ctx context.Context) error {
	if s.serving.Load() {
		return nil
	}
	s.mu.Lock()
	if s.gone != nil {
		defer s.mu.Unlock()
		return s.gone
	}
	if s.b.closing.Load() {
		defer s.mu.Unlock()
		return meta.Errorf(meta.ErrUnavailable, "broker %s is stopping: try again or use another broker", s.b.self.Broker)
	}
	if s.core().Status().Serving {
		s.mu.Unlock()
		return nil
	}
	if s.b.registry.CutOff() && s.row.Members != 1 {
		defer s.mu.Unlock()
		return errCutOff
	}
	if o := s.others; o != nil && o.led != nil && s.b.moment() < o.until {
		defer s.mu.Unlock()
		return s.b.named(o.led)
	}
	a := s.aspire()
	s.mu.Unlock()
	select {
	case <-a.done:
		return s.b.named(a.err)
	case <-ctx.Done():
		return meta.Errorf(meta.ErrUnavailable, "shard %s: timed out waiting for a leader: %w", s.id, context.Cause(ctx))
	}
}

// aspire begins an acquisition of leadership, unless one is under way. s.mu is held.
func (s *shard) aspire() *attempt {
	if s.attempt != nil {
		return s.attempt
	}
	s.noteAttempt()
	a := newAttempt()
	s.attempt = a
	s.b.opts.Group.Go("leadership", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, leadTimeout)
		defer cancel()
		err := s.acquire(ctx, a)
		if errors.Is(err, meta.ErrNotFound) {
			s.b.watch.buryIfDeleted(ctx, s)
		}
		s.mu.Lock()
		if err != nil && s.gone != nil {
			err = s.gone // says better what happened
		}
		if elsewhere(err) {
			o := s.company()
			o.led, o.until = err, s.b.moment()+moment(ledFor)
		}
		s.noteAttemptEnded(err)
		a.err, s.attempt = err, nil
		s.mu.Unlock()
		close(a.done)
		return nil // told to those who wait; not the end of the broker
	})
	return a
}

// renewEpoch makes a shard's only member lead again if the row has a later epoch than the one that
// it was given. No follower tells it of that epoch, and in the old one it could neither add members
// nor collect garbage. After a failure, the watch's next full listing calls it again.
func (s *shard) renewEpoch(row catalog.ShardRow) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone != nil || s.b.closing.Load() {
		return
	}
	if a := s.attempt; a != nil { // It may have read an older row.
		s.b.opts.Group.Go("leadership", func(context.Context) error {
			<-a.done
			s.renewEpoch(row)
			return nil
		})
		return
	}
	given := s.row.Epoch
	if s.serving.Load() {
		given = s.durable.Promise() // A change of members may have left a later row in s.row.
	}
	if given != 0 && given < row.Epoch && s.row.Lineage == row.Lineage {
		s.aspire()
	}
}

// acquire asks for an epoch, hands it to the core and waits until the core serves.
// An epoch that this copy can't lead, since it promised as high a one already (the
// catalog was set back), is followed by the next.
func (s *shard) acquire(ctx context.Context, a *attempt) error {
	for {
		served, err := s.tryEpoch(ctx, a)
		if served || err != nil {
			return err
		}
	}
}

func (s *shard) tryEpoch(ctx context.Context, a *attempt) (served bool, err error) {
	row, stream, err := s.grantInTurn(ctx)
	if err != nil {
		return false, err
	}
	if stream.Incarnation != s.id.Incarnation {
		return false, meta.Errorf(meta.ErrDeleted, "stream %s: incarnation %d was deleted and replaced by incarnation %d", s.id.Stream, s.id.Incarnation, stream.Incarnation)
	}
	if err := s.b.journalTimeline(ctx, row); err != nil {
		return false, err
	}
	assignment, err := s.assignment(ctx, row)
	if err != nil {
		return false, err
	}
	// Promise, opening entry and base are written out of the room for commands.
	release, err := s.reserveOpening(ctx, assignment)
	if err != nil {
		return false, err
	}
	defer release()
	s.mu.Lock()
	if s.gone != nil {
		defer s.mu.Unlock()
		return false, s.gone
	}
	s.row = placed(row)
	s.heedMembers(row.Members)
	s.step(assignment)
	s.heed(&stream)
	s.mu.Unlock()
	if len(row.Members) > 1 {
		// The remaining writes follow messages, which reserve their own space. Brokers that kept
		// space while they wait for a quorum could leave none for each other's shards.
		release()
	}
	return s.opened(ctx, a, row)
}

// maxGrants is how many elections of a broker use the catalog at the same time. Thousands at once
// would all be slow, and time out after most of their work.
const maxGrants = 128

// awaitTurn waits until an election may use the catalog. The caller calls endTurn at least once.
func (s *shard) awaitTurn(ctx context.Context) (endTurn func(), err error) {
	select {
	case s.b.grants <- struct{}{}:
		return sync.OnceFunc(func() { <-s.b.grants }), nil
	case <-ctx.Done():
		return nil, meta.Errorf(meta.ErrUnavailable, "shard %s: timed out behind the elections of other shards: %w", s.id, context.Cause(ctx))
	}
}

// grantUnheld is grant for a shard that this broker does not hold. Only a shard without members waits
// for its turn, so that requests for shards with other leaders are not delayed by many first elections.
func (s *shard) grantUnheld(ctx context.Context, row catalog.ShardRow) (catalog.ShardRow, error) {
	if len(row.Members) > 0 {
		return s.grant(ctx, row, func() {})
	}
	endTurn, err := s.awaitTurn(ctx)
	if err != nil {
		return row, err
	}
	defer endTurn()
	return s.grant(ctx, row, endTurn)
}

// grantInTurn is grant for an election, which waits for its turn. It also reads the shard's stream.
func (s *shard) grantInTurn(ctx context.Context) (row catalog.ShardRow, stream Stream, err error) {
	endTurn, err := s.awaitTurn(ctx)
	if err != nil {
		return row, stream, err
	}
	defer endTurn()
	if row, err = s.b.rowToLead(ctx, s.id); err != nil {
		return row, stream, err
	}
	if row, err = s.grant(ctx, row, endTurn); err != nil {
		return row, stream, err
	}
	if row.Epoch == 1 { // A later epoch has records, which retention removes by these settings.
		stream, err = s.b.newStream(ctx, s.id)
		return row, stream, err
	}
	stream, err = s.b.streams.Load(ctx, s.id.Stream)
	return row, stream, err
}

// rowToLead reads a shard's row. A recent one will do if it grants the epoch to this process and has
// other members: any row can be replaced right after it was read, and their promises decide. So will
// that of a new shard, because the grant that must follow compares it.
func (b *Broker) rowToLead(ctx context.Context, id meta.ShardID) (catalog.ShardRow, error) {
	return b.opts.Catalog.Shards().Recent(ctx, id, func(row catalog.ShardRow) bool {
		if row.State == catalog.ShardCreated {
			return true
		}
		return row.Leader == b.self && row.Boot == b.boot && len(row.Members) > 1
	})
}

// reserveOpening takes the room that taking an epoch needs in the log. It is only taken
// while there is room for a mark besides: many shards that are opened while the log
// is full must not use up what archiving needs to make room. An archiver that opens
// a shard is let in without that.
func (s *shard) reserveOpening(ctx context.Context, a *replica.Assignment) (release func(), err error) {
	n := int64(2048 + entry.HeaderSize)
	if a.Base != nil {
		n += int64(len(a.Base.State))
	}
	if !s.archive.Busy() {
		n += s.b.markRoom() // In one reservation, or several large bases could pass the same check.
	}
	return s.b.log.ReserveCommand(ctx, n)
}

// markRoom is what is left free in the log for a mark by all that is not archiving.
func (b *Broker) markRoom() int64 {
	st := b.log.Status()
	file := st.Bytes / int64(max(st.Files, 1))
	return min(1<<20, file/4) &^ (64<<10 - 1) // nothing of files below 256 KiB, which have no such room
}

// opened waits until the core serves the row's epoch. It is false without an error
// when the copy needs another one.
func (s *shard) opened(ctx context.Context, a *attempt, row catalog.ShardRow) (served bool, err error) {
	quorum := time.NewTimer(quorumTimeout)
	defer quorum.Stop()
	for {
		s.mu.Lock()
		st, gone, alarm := s.core().Status(), s.gone, s.alarm
		s.mu.Unlock()
		switch {
		case gone != nil:
			return false, gone
		case st.Serving:
			s.mu.Lock()
			s.alarm = nil // it was about an epoch that is over
			s.mu.Unlock()
			if s.lacks() {
				job.Notify(s.b.placer.wake)
			}
			s.archive.Expire()
			return true, nil
		case st.Role == replica.Poisoned:
			return false, meta.Errorf(meta.ErrPoisoned, "shard %s: the broker's storage failed", s.id)
		case st.Role == replica.Stopped:
			return false, meta.Errorf(meta.ErrCorrupt, "shard %s is stopped: %w", s.id, errors.Join(alarm, waiting(st)))
		case st.NeedsEpoch && st.Epoch == row.Epoch:
			return false, nil
		case st.Role == replica.Following && st.Leader != s.b.self:
			return false, &meta.NotLeader{Leader: st.Leader.Broker}
		case st.Best != meta.Member{}:
			return false, s.yield(ctx, row, st.Best)
		case !s.shared() && (st.Role == replica.Following || st.Role == replica.Fencing || st.Role == replica.Copying):
			// Only this broker's own disk is waited for here: no other copy can be
			// reached, so that what is missing does not come by itself.
			return false, &meta.NoQuorum{Shard: s.id, Waiting: st.Waiting}
		}
		select {
		case <-a.notify:
		case <-quorum.C:
			if err := s.b.placer.yieldIsolated(ctx, row); elsewhere(err) {
				return false, err
			}
			return false, &meta.NoQuorum{Shard: s.id, Waiting: st.Waiting} // it goes on waiting; who asks again may find it served
		case <-ctx.Done():
			return false, &meta.NoQuorum{Shard: s.id, Waiting: append(st.Waiting, "the leader's log: the first entry of the epoch is not on disk yet")}
		}
	}
}

// quorumTimeout is how long those who ask for a shard wait for its other copies before
// they are told which are missing.
const quorumTimeout = 5 * time.Second

// yield grants the next epoch to the member with the best log, which is out of this
// copy's reach.
func (s *shard) yield(ctx context.Context, row catalog.ShardRow, best meta.Member) error {
	to, ok := s.b.registry.Find(best.Broker)
	if !ok || to.Storage != best.Storage {
		return &meta.NoQuorum{Shard: s.id, Waiting: []string{best.String() + ": has the most recent log, but its broker is not registered"}}
	}
	if _, err := s.b.opts.Catalog.Shards().Grant(ctx, row, best, to.Boot, nil); err != nil && !errors.Is(err, meta.ErrConflict) {
		return err
	}
	return &meta.NotLeader{Leader: best.Broker}
}

func waiting(st replica.Status) error {
	if len(st.Waiting) == 0 {
		return nil
	}
	return fmt.Errorf("%v", st.Waiting)
}

// grant brings the shard's row to where this boot leads it. Where another broker leads or
// is to lead, the error is a [meta.NotLeader] that names it. It calls endTurn before it waits for
// the bucket, whose outage must not hold up the elections of other shards.
// The caller has just read the row.
func (s *shard) grant(ctx context.Context, row catalog.ShardRow, endTurn func()) (_ catalog.ShardRow, err error) {
	cat := s.b.opts.Catalog
	for ; ; row, err = cat.Shard(ctx, s.id) {
		if err != nil {
			return row, err
		}
		next := row
		move, to, members, err := s.b.placer.placeNow(ctx, row)
		if err != nil {
			return row, err
		}
		leader, boot := meta.Member{Broker: to.ID, Storage: to.Storage}, to.Boot
		if move == keep && s.needsEpoch(row) {
			move = grant
		}
		if move == succeed && s.holdsSurplus() {
			move = noQuorum // only an operator gives up the entries after a corrupt one
		}
		switch move {
		case keep:
			return row, nil
		case follow:
			s.mu.Lock()
			s.row = placed(row)
			s.mu.Unlock()
			other := s.b.named(&meta.NotLeader{Leader: row.Leader.Broker})
			if !s.b.network.Reaches(row.Leader.Broker) {
				other = meta.Errorf(meta.ErrUnavailable, "shard %s: %w, and broker %s cannot reach it", s.id, other, s.b.self.Broker)
			}
			return row, other
		case grant:
			if leader == s.b.self && boot != s.b.boot {
				// This process could not lead that epoch, and would ask for the next one at once.
				return row, meta.Errorf(meta.ErrUnavailable, "shard %s: the catalog has the registration of another start of broker %s: try again", s.id, leader.Broker)
			}
			next, err = cat.Shards().Grant(ctx, row, leader, boot, nil)
		case form:
			if err := s.b.checkFirstMembers(row, members); err != nil {
				return row, err
			}
			next, err = cat.Shards().Grant(ctx, row, leader, boot, members)
		case succeed:
			endTurn()
			if next, err = s.succeed(ctx, row); err == nil {
				s.b.opts.Logger.Warn("a shard continues in a new lineage because its directory has a new storage id; writes that were not on disk are lost",
					"shard", s.id.String(), "lineage", next.Lineage)
			}
		case noQuorum:
			s.mu.Lock()
			s.row = placed(row) // so that what the bucket has of its lineage can be read
			s.mu.Unlock()
			return row, s.noQuorum(row)
		}
		switch {
		case err == nil && next.Leader != s.b.self:
			return next, &meta.NotLeader{Leader: next.Leader.Broker}
		case err == nil:
			return next, nil
		case errors.Is(err, meta.ErrConflict):
			continue // somebody wrote first: look again
		case errors.Is(err, meta.ErrNotFound):
			if _, gone := cat.Shard(ctx, s.id); gone != nil { // It also says whether the stream was deleted.
				return row, gone
			}
			return row, err
		case errors.Is(err, meta.ErrUnknown):
			if _, _, err := cat.Shards().Settle(ctx, row, next); err != nil && ctx.Err() != nil {
				return row, err
			}
			continue
		default:
			return row, err
		}
	}
}

// needsEpoch reports whether the copy was given the row's epoch and can't lead it.
func (s *shard) needsEpoch(row catalog.ShardRow) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.core().Status()
	return st.NeedsEpoch && st.Epoch == row.Epoch
}

// noQuorum names the copies that the shard waits for.
func (s *shard) noQuorum(row catalog.ShardRow) error {
	return &meta.NoQuorum{Shard: s.id, Waiting: s.b.placer.away(row)}
}

// assignment is the row as the core wants it.
func (s *shard) assignment(ctx context.Context, row catalog.ShardRow) (*replica.Assignment, error) {
	if err := s.loadInherited(ctx, row); err != nil {
		return nil, err
	}
	a := &replica.Assignment{
		Revision: uint64(row.Revision), Shard: s.id, Lineage: row.Lineage, Epoch: row.Epoch,
		Leader: row.Leader, Boot: row.Boot, Members: row.Members, Level: min(s.b.opts.Catalog.Level(), entry.Level), // no feature changes the entry format
		// Not the row's revision: a row that was read before its copy was forgotten may
		// still begin another.
		Instance: uint64(s.b.boot) + s.b.begun.Add(1),
	}
	s.mu.Lock()
	st := s.core().Status()
	vector := s.durable.Vector()
	s.mu.Unlock()
	begins := st.Lineage != 0 && st.Lineage < row.Lineage // the row's lineage, after an abandon
	switch {
	case begins && len(row.Members) == 1 && row.Members[0] == s.b.self && repair.KeepsLog(st, row.Base):
		// The survivor goes on from all that it has. Other copies begin anew: they may
		// have what was given up.
		base, err := s.contradictingBase(ctx, row, &st)
		if err != nil {
			return nil, err
		}
		if a.Base = base; base == nil {
			a.Reform = &replica.Reform{From: st.Lineage, Epoch: vector.EpochAt(st.Last), LSN: st.Last}
		}
	case !row.Base.IsZero() && (begins || st.Last <= row.Base.Through):
		base, err := s.b.readBase(ctx, row)
		if err != nil {
			return nil, err
		}
		a.Base = base
	case begins:
		a.Base = &replica.Base{Lineage: row.Lineage} // from nothing
	}
	return a, nil
}
