package broker

import (
	"context"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
)

const (
	// catchUpPatience is how long a read waits for its follower to catch up. Then it goes to the leader.
	catchUpPatience = 100 * time.Millisecond
	// laggingFor is how long the following reads go to the leader without waiting.
	laggingFor = 2 * time.Second
)

// commitQueries holds the reads that wait for a leader's commit mark. Its mutex is a leaf.
type commitQueries struct {
	mu      sync.Mutex
	last    uint64
	waiting map[uint64]chan<- meta.LSN // By round.
}

// add returns a new round, and a channel for its answer.
func (q *commitQueries) add() (uint64, <-chan meta.LSN) {
	answer := make(chan meta.LSN, 1)
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting == nil {
		q.waiting = map[uint64]chan<- meta.LSN{}
	}
	q.last++
	q.waiting[q.last] = answer
	return q.last, answer
}

// finish ends a round, unless it has ended already.
func (q *commitQueries) finish(round uint64, commit meta.LSN) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if answer, ok := q.waiting[round]; ok {
		delete(q.waiting, round)
		answer <- commit
	}
}

// CatchUp implements the method of [reader.Shard].
func (s *readerShard) CatchUp(ctx context.Context) (meta.BrokerID, bool) {
	b := s.b
	if !b.opts.Catalog.Enabled(catalog.FeatureReplicaReads) || !s.Follows() {
		return "", false
	}
	round, answer := b.commitQueries.add()
	defer b.commitQueries.finish(round, 0)
	query, ok := s.queryCommit(round)
	if !ok {
		return "", false
	}
	b.outbox.say(query.To, &query)
	timeout := time.NewTimer(catchUpPatience)
	defer timeout.Stop()
	var commit meta.LSN
	var moved <-chan struct{}
	for {
		select {
		case commit = <-answer:
		case <-moved:
		case <-timeout.C:
			s.noteLagging()
			return "", false
		case <-ctx.Done():
			return "", false
		}
		if moved, ok = s.reached(&query, commit); moved == nil {
			return query.To.Broker, ok
		}
	}
}

// queryCommit returns the query for the leader, unless the replica should serve no read now.
func (s *readerShard) queryCommit(round uint64) (replica.Message, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.b.moment() < s.company().lagsUntil {
		return replica.Message{}, false
	}
	return s.core().QueryCommit(round)
}

func (s *readerShard) noteLagging() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.company().lagsUntil = s.b.moment() + moment(laggingFor)
}

// reached reports whether the replica has committed what the leader's answer to a query names. If it
// may still get there, it returns a channel to wait on.
func (s *readerShard) reached(query *replica.Message, commit meta.LSN) (moved <-chan struct{}, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// A replica that has promised a later epoch since may have helped it to commit more.
	sameEpoch := s.durable.Lineage() == query.Lineage && s.durable.Promise() == query.Epoch
	switch {
	case commit == 0, !sameEpoch, s.err() != nil:
		return nil, false
	case s.seen.LSN < commit:
		return s.changes(), false
	}
	return nil, true
}

// answerCommitQuery tells a follower the commit mark of a shard that this broker leads.
func (in *inbox) answerCommitQuery(query *replica.Message) {
	answer := replica.RefuseCommit(query)
	if s := in.b.serving(query.Shard, nil); s != nil && !in.b.closing.Load() {
		answer = s.answerCommit(query)
	}
	in.b.outbox.say(query.From, &answer)
}

func (s *shard) answerCommit(query *replica.Message) replica.Message {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone != nil {
		return replica.RefuseCommit(query)
	}
	s.noteUse() // The read postpones the shard's hibernation, as it would here.
	return s.core().AnswerCommit(query)
}

// takeCommitAnswer passes a leader's commit mark to the replica, and then to the read that has asked for it.
func (in *inbox) takeCommitAnswer(m *replica.Message) {
	if m.ToBoot != in.b.boot { // Rounds begin again at each start.
		return
	}
	if s := in.b.shards.find(m.Shard); s != nil {
		s.hearCommit(m)
	}
	in.b.commitQueries.finish(m.Round, m.Commit)
}

func (s *shard) hearCommit(m *replica.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone == nil && s.seen.LSN < m.Commit {
		s.step(m)
	}
}
