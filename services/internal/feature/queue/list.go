package queue

import (
	"bytes"
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
)

// This file lists the unfinished jobs of a queue. Only the records have the keys, so it reads them.

// blockedLookahead is how far beyond the delivered records a list looks for jobs that wait for those.
const blockedLookahead = 10_000

// ListedJob is an unfinished job, with the place of its record in the stream.
type ListedJob struct {
	Shard      uint32
	Offset     meta.Offset
	Key        []byte
	AppendTime meta.Micros
	JobStatus
}

// JobCursor is where a list of jobs continues. The shard after the stream's last has the redriven jobs, and the next
// one the dead letters.
type JobCursor struct {
	Shard  uint32
	Offset meta.Offset
}

// JobQuery selects a page of jobs.
type JobQuery struct {
	Search
	From      JobCursor
	Limit     int
	OnlyShard *uint32 // Unless it is nil, the other shards of the stream cannot have the key.
}

// Jobs returns a page of jobs, and the cursor of the next page if more may follow.
func (s *Service) Jobs(ctx context.Context, q Ref, query JobQuery) (jobs []ListedJob, next *JobCursor, _ error) {
	if _, _, err := s.existing(ctx, q); err != nil {
		return nil, nil, err
	}
	at, space := query.From, pageBytes
	for began := time.Now(); at.Shard <= q.Shards; at = (JobCursor{Shard: at.Shard + 1}) {
		if at.Shard < q.Shards && query.OnlyShard != nil && at.Shard != *query.OnlyShard {
			continue
		}
		if len(jobs) >= query.Limit || space <= 0 || time.Since(began) >= searchTime {
			return jobs, &at, nil
		}
		reply, err := s.jobsOf(ctx, q, at, query.Search, query.Limit-len(jobs))
		if err != nil {
			return nil, nil, err
		}
		for _, job := range reply.Result.Jobs {
			jobs = append(jobs, job)
			space -= len(job.Key)
		}
		if !reply.Missing && reply.Result.Next != meta.MaxOffset {
			return jobs, &JobCursor{at.Shard, reply.Result.Next}, nil
		}
	}
	if len(query.Key) == 0 {
		return jobs, nil, nil
	}
	return s.appendDead(ctx, q, query, jobs, at)
}

// appendDead adds the dead letters of the query's key to a page of jobs, and returns the cursor as [Service.Jobs] does.
func (s *Service) appendDead(ctx context.Context, q Ref, query JobQuery, jobs []ListedJob, at JobCursor) ([]ListedJob, *JobCursor, error) {
	reserved, err := budget.Reserve(ctx, budget.Remote, ResponseMemory)
	if err != nil {
		return nil, nil, err
	}
	defer reserved.Keep(0)
	space := pageBytes
	for began := time.Now(); time.Since(began) < searchTime; {
		letters, next, err := s.Letters(ctx, q, at.Offset, MaxRecords)
		if err != nil {
			return nil, nil, err
		}
		for _, letter := range letters {
			if !query.selectsKey(&letter.Record) {
				continue
			}
			if len(jobs) >= query.Limit || space <= 0 {
				return jobs, &JobCursor{at.Shard, letter.ID}, nil
			}
			status := JobStatus{State: JobDead, Failures: letter.Attempts, Reason: letter.Reason, Letter: new(letter.ID)}
			jobs = append(jobs, ListedJob{letter.Shard, meta.Offset(letter.Offset), query.Key, letter.AppendTime, status})
			space -= len(query.Key)
		}
		if next == nil {
			return jobs, nil, nil
		}
		at.Offset = *next
	}
	return jobs, &at, nil
}

func (s *Service) jobsOf(ctx context.Context, q Ref, at JobCursor, search Search, limit int) (none Reply[ListJobsResult], _ error) {
	request := ListJobsRequest{From: at.Offset, Limit: limit, Key: search.Key, All: search.All}
	id := q.shard(at.Shard)
	if at.Shard == q.Shards {
		letters, err := s.host.DeadLetters(ctx, q, false)
		if isGone(err) {
			return Reply[ListJobsResult]{Refusal: Refusal{Missing: true}}, nil
		}
		if err != nil {
			return none, err
		}
		id = letters
		id.Shard = redrivenShard
	}
	reply, err := Ask(ctx, s.host.Route, q, id, request)
	if !reply.Missing || at.Shard == q.Shards {
		return reply, err
	}
	if _, _, err := s.existing(ctx, q); err != nil {
		return none, err
	}
	if _, err := s.create(ctx, q); err != nil { // The shard is newer than the queue.
		return none, err
	}
	return Ask(ctx, s.host.Route, q, id, request)
}

// listing is the state of one [ListJobsRequest].
type listing struct {
	*lane
	search Search
	all    bool
	held   map[uint64]bool // The keys of the started jobs that it has passed.

	jobs         []ListedJob
	limit, space int
	next         meta.Offset
}

func (t *listing) full() bool { return len(t.jobs) >= t.limit || t.space <= 0 }

// listJobs implements [ListJobsRequest].
func (l *lane) listJobs(ctx context.Context, r ListJobsRequest) (ListJobsResult, error) {
	if _, err := l.confirm(ctx); err != nil {
		return ListJobsResult{}, err
	}
	reserved, err := budget.Reserve(ctx, budget.Local, ResponseMemory)
	if err != nil {
		return ListJobsResult{}, err
	}
	defer reserved.Keep(0)
	t := listing{
		lane: l, search: Search{Key: r.Key}, all: r.All || len(r.Key) > 0, held: map[uint64]bool{},
		limit: r.Limit, space: pageBytes, next: r.From,
	}
	var p page
	for began := time.Now(); ; {
		if err := t.addPage(&p); err != nil {
			return ListJobsResult{}, err
		}
		if t.next == meta.MaxOffset || t.full() || time.Since(began) >= searchTime {
			return ListJobsResult{Jobs: t.jobs, Next: t.next}, nil
		}
		p, err = l.service.read(ctx, l.queue, l.id, t.next, pageBytes/16)
		if isTrimmed(err) {
			err = l.noteTrim(t.next, err)
		}
		if err != nil {
			return ListJobsResult{}, err
		}
	}
}

// addPage adds the jobs of a page, which may be empty, and moves on to the next record that may be one.
func (t *listing) addPage(p *page) error {
	t.mu.Lock()
	defer t.unlock()
	st, _, err := t.refresh()
	if err != nil {
		return err
	}
	for t.skipFinished(&st); p.covers(t.next) && !t.full(); t.skipFinished(&st) {
		var letter *Letter
		letter, t.next = p.find(t.next)
		if letter != nil && t.search.selectsKey(&letter.Record) {
			t.add(&st, letter)
		}
	}
	return nil
}

func (t *listing) skipFinished(st *State) {
	m, from := t.machine, max(t.next, st.Start)
	t.next = st.nextUnfinished(from)
	end := st.Tail
	if t.all { // The records of the schedule are marked done.
		for _, span := range m.delays.schedule.spans {
			if span.next > from {
				t.next = min(t.next, max(span.first, from))
				break
			}
		}
	} else if m.ordered {
		end = min(end, max(m.cursor, m.storedEnd)+blockedLookahead)
	} else {
		end = min(end, max(m.cursor, m.storedEnd))
	}
	if t.next >= end {
		t.next = meta.MaxOffset
	}
}

func (t *listing) add(st *State, letter *Letter) {
	m, d := t.machine, entry.Due{Offset: letter.ID}
	if !m.internal {
		d.Time = letter.due()
	}
	job := t.describe(st, d)
	if job.State == JobDone || job.State == JobCancelled || job.State == JobRemoved {
		return
	}
	if job.State != JobRunning && t.skipReason(&letter.Record) != "" {
		return
	}
	s := m.slots[letter.ID]
	started := job.State == JobRunning || job.Failures > 0 || m.isPostponed(letter.ID)
	if job.State == JobWaiting && t.isBlocked(s, letter.keyHash()) {
		job.State = JobBlocked
	}
	if started {
		t.held[letter.keyHash()] = true
	}
	if !started && job.State != JobBlocked && !t.all {
		return
	}
	job.Redriven = m.internal
	t.jobs = append(t.jobs, ListedJob{letter.Shard, meta.Offset(letter.Offset), bytes.Clone(letter.Key), letter.AppendTime, job})
	t.space -= len(letter.Key)
}

// isBlocked reports whether a waiting record waits for its key. It has no slot if the cursor has not reached it.
func (t *listing) isBlocked(s *slot, key uint64) bool {
	if !t.machine.ordered || key == 0 {
		return false
	}
	if s != nil {
		return s.state == blocked || s.state == withheld
	}
	return t.held[key] || t.machine.order.isHeld(key)
}
