package queue

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
)

// This file remembers when the records of a backlog become ready, so that each status need not read them again.

const (
	// A status stops reading after this many bytes of records that are not delayed, or with this many stretches.
	backlogReadyBytes, backlogStretches = 8 << 20, 100_000
	// backlogMemory bounds the backlogs of a broker.
	backlogMemory = 16 << 20
	// summaryLife is how long a summary is used. Compaction may have removed its records by then.
	summaryLife = time.Hour
	// farAhead is the delay from which neighbors share one due time. Their summary ends at that time.
	farAhead = 10 * time.Minute
)

// stretch says that the shard has the records from first up to next, and gives their earliest times.
type stretch struct {
	first, next   meta.Offset
	appended, due meta.Micros
}

// summary has the stretches between two offsets. It is never modified.
type summary struct {
	first, next meta.Offset
	stretches   []stretch
	keys        []uint64 // The hash of the key of each record in the stretches. Only a keyed backlog has them.
	readyBytes  int
	expires     meta.Micros
}

func summarize(from meta.Offset, records Records, now meta.Micros, internal bool) *summary {
	s, far := &summary{first: from, next: records.Next, expires: now + micros(summaryLife)}, now+micros(farAhead)
	var last *stretch
	for i := range records.List {
		r := &records.List[i]
		n := stretch{first: meta.Offset(r.Offset), next: meta.Offset(r.Offset) + 1, appended: r.AppendTime}
		if !internal {
			n.due = r.due()
		}
		if n.due == 0 {
			s.readyBytes += r.Size()
		} else if n.due > far {
			s.expires = min(s.expires, n.due)
		}
		if last != nil && last.next == n.first && (min(last.due, n.due) > far || last.due == n.due && n.appended-last.appended < micros(time.Second)) {
			last.next, last.due = n.next, min(last.due, n.due)
		} else {
			s.stretches = append(s.stretches, n)
			last = &s.stretches[len(s.stretches)-1]
		}
	}
	return s
}

// addKeys keeps the keys of the records. Those of delayed records take memory too, so all count toward the limit.
func (s *summary) addKeys(records []Record) {
	s.keys = make([]uint64, len(records))
	s.readyBytes = 0
	for i := range records {
		s.keys[i] = records[i].keyHash()
		s.readyBytes += records[i].Size()
	}
}

// backlog reads the backlog of a queue in one shard for one status.
type backlog struct {
	backlogKey
	host      Host
	now       meta.Micros
	summaries []*summary // Sorted, and not overlapping.
	used      map[*summary]bool

	readyBytes, stretches, keys int // Of the used summaries.
}

// visit passes the stretches between two offsets to a function. It returns the offset at which it has stopped.
func (t *backlog) visit(ctx context.Context, at, end meta.Offset, see func(stretch)) meta.Offset {
	for at < end {
		s := t.summaryAt(ctx, at, end)
		if s == nil {
			break
		}
		i, _ := slices.BinarySearchFunc(s.stretches, at+1, func(s stretch, o meta.Offset) int { return cmp.Compare(s.next, o) })
		for ; i < len(s.stretches) && s.stretches[i].first < end; i++ {
			part := s.stretches[i]
			part.first, part.next = max(part.first, at), min(part.next, end)
			see(part)
		}
		at = min(s.next, end)
	}
	return at
}

// summaryAt returns the summary that has an offset, or nil if it cannot or must not be read.
func (t *backlog) summaryAt(ctx context.Context, at, end meta.Offset) *summary {
	i, _ := slices.BinarySearchFunc(t.summaries, at+1, func(s *summary, o meta.Offset) int { return cmp.Compare(s.next, o) })
	if i == len(t.summaries) || t.summaries[i].first > at {
		if ctx.Err() != nil || t.readyBytes >= backlogReadyBytes || t.stretches >= backlogStretches {
			return nil
		}
		records, err := t.host.Read(ctx, t.shard, at, int(min(end-at, pageBytes/256))*256)
		if err != nil || records.Next <= at {
			return nil
		}
		if i < len(t.summaries) && records.Next > t.summaries[i].first {
			records.Next = t.summaries[i].first
			records.List = slices.DeleteFunc(records.List, func(r Record) bool { return meta.Offset(r.Offset) >= records.Next })
		}
		read := summarize(at, records, t.now, t.shard.Stream.Internal())
		if t.keyed {
			read.addKeys(records.List)
		}
		t.summaries = slices.Insert(t.summaries, i, read)
	}
	s := t.summaries[i]
	if !t.used[s] {
		t.used[s], t.readyBytes, t.stretches = true, t.readyBytes+s.readyBytes, t.stretches+cap(s.stretches)
		t.keys += len(s.keys)
	}
	return s
}

func (t *backlog) bytes() int {
	if t == nil {
		return 0
	}
	return 512 + 120*len(t.summaries) + 32*t.stretches + 8*t.keys
}

type backlogKey struct {
	laneKey
	lineage meta.Lineage
	keyed   bool // The summaries have the keys, for a count of blocked jobs.
}

// backlogs holds the summaries that the last status of each queue has used.
type backlogs struct {
	mu     sync.Mutex
	all    map[backlogKey]*backlog
	bytes  int
	pruned time.Time
}

func (c *backlogs) open(host Host, id meta.ShardID, st *State, keyed bool) *backlog {
	t := &backlog{backlogKey: backlogKey{laneKey{id, st.Position.Group}, st.Lineage, keyed}, host: host, now: st.Now, used: map[*summary]bool{}}
	c.mu.Lock()
	defer c.mu.Unlock()
	if last := c.all[t.backlogKey]; last != nil {
		t.summaries = slices.DeleteFunc(slices.Clone(last.summaries), func(s *summary) bool { return s.expires <= t.now })
	}
	return t
}

// keep stores a backlog, which must not be used again.
func (c *backlogs) keep(t *backlog) {
	t.summaries = slices.DeleteFunc(t.summaries, func(s *summary) bool { return !t.used[s] })
	t.used = nil
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bytes -= c.all[t.backlogKey].bytes()
	delete(c.all, t.backlogKey)
	if c.bytes > backlogMemory || time.Since(c.pruned) > time.Minute {
		full := c.bytes > backlogMemory
		c.pruned = time.Now()
		maps.DeleteFunc(c.all, func(_ backlogKey, o *backlog) bool {
			drop := full && c.bytes > backlogMemory*3/4 || o.now+micros(summaryLife) <= t.now
			if drop {
				c.bytes -= o.bytes()
			}
			return drop
		})
	}
	if len(t.summaries) > 0 {
		c.all[t.backlogKey], c.bytes = t, c.bytes+t.bytes()
	}
}
