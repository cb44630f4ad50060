package broker

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/archive"
	"github.com/varve-io/varve/wal"
)

// shard drives one replica core. The core is stepped under mu; what comes out is
// handed on before mu is let go, so that writes, answers and the commit mark keep
// their order. Nothing under mu blocks: the log only queues, answer functions
// only hand over.
//
// Two goroutines may race to step: a caller with a proposal, and the log's writer
// with a completion. Either order is fine, since the core judges each input
// against its own state alone.
type shard struct {
	b  *Broker
	id meta.ShardID

	serving   atomic.Bool // leads and answers: the fast path of lead
	ledBefore atomic.Bool // its row named this broker as the leader at the start

	mu       sync.Mutex
	readers  int32           // how many wait for seen to move; next to mu, it needs no padding
	number   wal.ShardNumber // 0 until the shard is bound
	durable  *replica.Durable
	awake    *replica.Replica // the core while it is used; see core
	asleep   *replica.Asleep  // what it left when it went to sleep; nil: it was never used, or is awake
	next     uint64           // proposal id
	wait     proposals
	seen     replica.Committed // what readers may see
	start    meta.LSN          // of what the log holds, as of the last drop
	moved    chan struct{}     // closed when seen changes or the shard ends; nil while no caller waits
	keepData bool              // It has ended, but checkpoints keep it; see foldedReplicas.
	newBytes int32             // Written, and not yet added to the load; see countWritten.
	gone     error             // why the shard is no more; nil while it is
	row      placing           // of the newest row that was read
	settings streamFacts       // as last read; zero before the first leadership
	streamAt meta.Revision     // of the row that they come from; 0 at rest
	alarm    error             // the last alarm

	corruption *corruption // nil unless entries in the log are unreadable
	inherited  meta.Offset // see [replica.Propose.Inherited]; set before this replica leads

	candidacy *candidacy // nil unless this replica has tried to lead since it last served

	attempt *attempt // an acquisition of leadership under way
	others  *others  // what is kept for copies elsewhere; nil: there are none
	synced  uint64   // the core's newest write that is durable
	mention mention  // in the broker's lists of shards with something to do
	asked   bool     // a client used it since it was looked at last
	evicted bool     // it is to hibernate early
	closed  bool     // the shard takes no more records, so seen.Offset is final
	erased  bool     // nothing was dropped from the log since logMayHaveOldValues looked
	surplus bool     // the log holds entries beyond the state's end; see beforeRecord
	rules   ruleSet  // for producers
	held    moment   // since when
	lastUse moment   // by a client; 0 if there was none

	archive archive.Tracker // has its own lock, which is taken under mu
}

// moment is a time since the broker began, by its monotonic clock; never 0, which says
// "never".
type moment time.Duration

func (b *Broker) moment() moment { return moment(time.Since(b.began)) + 1 }

func (m moment) age(now moment) time.Duration { return time.Duration(now - m) }

// heed takes what was read of the shard's stream. s.mu is held.
func (s *shard) heed(st *Stream) {
	if st.Revision < s.streamAt {
		return
	}
	s.archive.Configured(*s.config(), st.Effective)
	marked := st.Effective.Table && !s.config().Table
	s.settings = s.b.facts.of(st)
	if marked && s.serving.Load() {
		s.announce()
	}
	if s.awake != nil {
		s.streamAt = st.Revision
	}
}

// config is what holds for the shard's stream. It is shared and read-only. s.mu is held.
func (s *shard) config() *catalog.StreamConfig {
	if !s.settings.known() {
		return &s.b.opts.Defaults
	}
	return &s.settings.common.effective
}

func newShard(b *Broker, id meta.ShardID, number wal.ShardNumber, d *replica.Durable) *shard {
	s := &shard{b: b, id: id, number: number, durable: d, held: b.moment()}
	v := d.View()
	s.seen = replica.Committed{LSN: v.Commit, Offset: v.Committed, Start: v.StartOffset, Droppable: v.Droppable}
	s.closed = d.Closed()
	s.archive.Init(b.archiver, archiveShard{s})
	return s
}

// placing is what a shard keeps of its row.
type placing = archive.Placement

func placed(r catalog.ShardRow) placing { return archive.PlacementOf(r) }

// core is the shard's replica. A shard that nobody asked for anything since the
// start, or for a while, keeps only what is durable; a replica of that is made to be
// looked at. s.mu is held.
func (s *shard) core() *replica.Replica {
	switch {
	case s.awake != nil:
		return s.awake
	case s.asleep != nil:
		return s.b.cores.Wake(s.id, s.durable, *s.asleep)
	}
	return s.b.cores.New(s.id, s.durable)
}

// step gives the core one input and hands on what comes out. s.mu is held.
func (s *shard) step(in replica.Input) {
	s.applyConnections()
	s.stepOnly(in)
}

func (s *shard) stepOnly(in replica.Input) {
	s.awake, s.asleep = s.core(), nil
	s.used()
	scratch := s.b.scratch.Get().(*replica.Scratch)
	defer s.b.scratch.Put(scratch)
	ready := s.awake.StepIn(scratch, in)
	var failed error
	for i := range ready.Writes {
		if failed = s.write(&ready.Writes[i]); failed != nil {
			break
		}
	}
	if t := ready.Transaction; t != nil {
		s.transact(*t)
	}
	// Answers and the commit mark rest on writes that were durable before this
	// step, so they leave even when a write of this step can't be queued.
	for i := range ready.Messages {
		s.post(&ready.Messages[i])
	}
	for _, a := range ready.Answers {
		if done := s.wait.take(a.ID); done != nil {
			done(a)
		}
	}
	if c := ready.Committed; c != nil {
		s.committed(*c)
	}
	if ready.Alarm != nil {
		s.alarm = ready.Alarm
		s.b.events.alarm(s.id, ready.Alarm)
	}
	if ready.Changed {
		s.statusChanged()
	}
	if failed != nil {
		s.b.storageFailed(failed)
		s.step(replica.Failed{Err: failed})
	}
	if s.others != nil {
		s.noteCommits(ready.Committed != nil)
		s.watchTime()
	}
}

// statusChanged tells the other parts of the broker about the core's new status. s.mu is held.
func (s *shard) statusChanged() {
	st := s.awake.Status()
	s.archive.RoleChanged(&st)
	s.noteElection(&st)
	s.noteServing(&st)
	s.b.cursors.Changed(s.id)
	s.b.events.role(s.id, st)
	if s.attempt != nil {
		s.attempt.changed()
	}
}

// write hands a core's write to the log. s.mu is held, so the log has the shard's
// writes in the core's order.
func (s *shard) write(w *replica.Write) error {
	if s.number == 0 {
		n, err := s.b.log.Bind(s.id)
		if err != nil {
			return err
		}
		s.number = n
	}
	if s.others != nil {
		s.keep(w)
	}
	q := s.b.writes.Get().(*queued)
	q.shard, q.seq, q.Shard, q.Sync = s, w.Seq, s.number, w.Sync
	for _, r := range w.Records {
		s.countWritten(len(r.Entry.Payload))
		s.b.upkeep.Wrote(int64(len(r.Entry.Payload)))
		if r.Kind == replica.KindEntry {
			s.b.logWatch.entryBytes.Add(int64(r.Entry.Size()))
		}
		q.Records = append(q.Records, s.beforeRecord(&r)...)
		q.Records = append(q.Records, wal.Record{Kind: walKinds[r.Kind], Entry: r.Entry, LSN: r.LSN, Data: r.Data})
	}
	err := s.b.log.Append(&q.Write)
	if err != nil {
		q.rest()
	}
	return err
}

// queued is a core's write on its way through the log, which owns it until it calls
// done. Then it serves another.
type queued struct {
	wal.Write
	shard *shard
	seq   uint64
}

func newQueued() any {
	q := &queued{}
	q.Done = q.done
	return q
}

func (q *queued) done(err error) {
	s, seq := q.shard, q.seq
	q.rest()
	s.written(seq, err)
}

func (q *queued) rest() {
	b := q.shard.b
	clear(q.Records) // the batches in them
	q.Records, q.shard = q.Records[:0], nil
	b.writes.Put(q)
}

var walKinds = [...]wal.RecordKind{
	replica.KindEntry:    wal.Entry,
	replica.KindTruncate: wal.Truncate,
	replica.KindState:    wal.State,
	replica.KindBase:     wal.Base,
}

// written is called by the log's writer.
func (s *shard) written(seq uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone != nil {
		return
	}
	if err != nil {
		s.step(replica.Failed{Err: err})
		return
	}
	s.synced = max(s.synced, seq)
	if s.others != nil {
		s.settled()
	}
	s.step(replica.Written{Seq: seq})
}

// committed moves what readers may see. s.mu is held.
func (s *shard) committed(c replica.Committed) {
	before, tail, trimmed := s.seen.LSN, s.seen.Offset, c.Start > s.seen.Start
	s.seen, s.closed = c, s.durable.Closed()
	s.wake()
	s.tickSoon()
	s.archive.Committed(before, c.LSN)
	s.watchTransactions()
	if c.Offset > tail {
		s.notifyFeeds(tail)
	} else if s.durable.Transactions() != nil { // The stable offset may have moved.
		s.notifyFeeds(meta.MaxOffset)
	}
	s.watchPushes()
	if trimmed && s.serving.Load() {
		s.resumeQueues()
	}
	if below := s.b.droppable(s, c); below > 1 && below != s.start && s.number != 0 {
		s.start = s.b.log.Drop(s.number, below)
		s.erased = false
		s.b.upkeep.Dropped()
	}
}

// wake lets every waiting reader look again. s.mu is held.
func (s *shard) wake() {
	s.b.cursors.Changed(s.id)
	if s.moved != nil {
		close(s.moved)
		s.moved = nil
	}
}

// changes returns a channel that is closed when the commit mark moves or the
// shard goes. s.mu is held.
func (s *shard) changes() <-chan struct{} {
	if s.moved == nil {
		s.moved = make(chan struct{})
	}
	return s.moved
}

// propose gives the core a proposal; done is called once with its answer, under
// the shard's lock, and must not block or call back. Bytes that are kept for other copies go to the
// pool in the end, unless that is nil.
func (s *shard) propose(p *replica.Propose, pool *batch.Pool, done func(replica.Answer)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.proposeLocked(p, pool, nil, done)
}

// proposeLocked is propose for a caller that holds s.mu. The bytes may lie in shared instead of a
// buffer of their own.
func (s *shard) proposeLocked(p *replica.Propose, pool *batch.Pool, shared *batch.Shared, done func(replica.Answer)) {
	if s.gone != nil {
		done(replica.Answer{Err: s.gone})
		return
	}
	if err := s.refuseCorrupt(p.Kind); err != nil {
		done(replica.Answer{Err: err})
		return
	}
	if err := s.refuseOutdated(p); err != nil {
		done(replica.Answer{Err: err})
		return
	}
	if err := s.refuseDeparting(p); err != nil {
		done(replica.Answer{Err: err})
		return
	}
	s.next++
	p.ID, p.Now = s.next, s.stamp(p.Kind)
	if movesPosition(p.Kind) && !p.Internal {
		s.b.lastCommit.Store(int64(p.Now))
	}
	s.wait.add(p.ID, done)
	s.rules.note(p)
	p.Producers, p.Crowded = int(s.config().ProducersMax), s.b.archiver.StatesCrowded(s.id.Stream)
	before := s.durable.Last()
	var memory *batch.Shared
	if s.others != nil && pool != nil {
		memory = pool.Share(p.Bytes)
	} else if s.others != nil {
		memory = shared.Hold()
	}
	s.stepWith(p, memory)
	use := false
	switch p.Kind {
	case replica.CheckTail:
		use = !p.Passive
	case replica.ProposeBatch, replica.ProposeNote, replica.ProposeFence, replica.ProposeTrim, replica.ProposePosition, replica.ProposeProgress,
		replica.ProposeTransaction:
		use = p.Kind != replica.ProposePosition || s.durable.Last() > before && !p.Internal
		s.archive.Proposed(p, before, s.durable.Last(), s.seen.LSN) // Marks and confirmations alone need no mark.
	}
	if use {
		s.noteUse()
	}
}

// end answers everything that waits and lets go of the shard. Why says what
// happened to it.
func (s *shard) end(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.finish(why)
}

// finish is end. s.mu is held.
func (s *shard) finish(why error) {
	if s.gone != nil {
		return
	}
	s.gone = why
	s.archive.End()
	s.leaveFeeds()
	s.setServing(false)
	s.endTerm()
	for id, done := range s.wait.all() {
		done(replica.Answer{ID: id, Err: why, Applied: replica.AppliedUnknown})
	}
	s.wake()
	if s.attempt != nil {
		s.attempt.changed()
	}
}

// encode is the shard's section in a checkpoint: the fold of every record that
// was queued for it. yield runs under the shard's lock, so that the section's
// place in the log is exact.
func (s *shard) encode(yield func(wal.ShardNumber, []byte) bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone != nil && !s.keepData || s.number == 0 {
		return true
	}
	return yield(s.number, s.durable.Encode())
}

// view returns a summary of the replica's durable state.
func (s *shard) view() replica.View {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.durable.View()
}
