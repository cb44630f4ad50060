package runner

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/verify"
)

// history is every operation on one stream. A nil one notes nothing. A record stands in it as
// "producer-sequence"; its bytes are the audit's concern.
type history struct {
	stream *stream

	mu  sync.Mutex
	all check.History
}

func (h *history) log(shard uint32) check.Log {
	return check.Log{Stream: h.stream.Name, Incarnation: 1, Shard: shard}
}

var outcomes = [...]check.Outcome{driver.Unknown: check.Unknown, driver.Refused: check.Refused, driver.Acked: check.Acked}

func recordName(producer uint32, sequence uint64) string {
	return fmt.Sprintf("%d-%d", producer, sequence)
}

func (h *history) appended(producer int, first uint64, burst []slot, answers []driver.Answer) {
	if h == nil {
		return
	}
	id := h.stream.First + uint32(producer)
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, a := range answers {
		h.all.Appends = append(h.all.Appends, check.Append{
			Client: int(id), Value: recordName(id, first+uint64(i)), Outcome: outcomes[a.Outcome],
			Called: burst[0].sent, Returned: max(burst[0].answered, burst[i].answered), Log: h.log(a.At.Shard), Offset: a.At.Offset,
		})
	}
}

// reads is what one reader saw, by shard.
type reads []check.Read

func (h *history) newRead() reads {
	if h == nil {
		return nil
	}
	return make(reads, h.stream.Shards)
}

func (r reads) add(at driver.Position, s verify.Stamp) {
	if at.Shard < uint32(len(r)) {
		r[at.Shard].Records = append(r[at.Shard].Records, check.Record{Offset: at.Offset, Value: recordName(s.Producer, s.Sequence)})
	}
}

func (h *history) read(r reads, final bool) {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for shard := range r {
		r[shard].Log, r[shard].Final = h.log(uint32(shard)), final
	}
	h.all.Reads = append(h.all.Reads, r...)
	if final {
		h.locate(r)
	}
}

// locate gives appends of unknown outcome the shard that they went to, which no answer told.
func (h *history) locate(final reads) {
	unknown := map[string]*check.Append{}
	for i := range h.all.Appends {
		if a := &h.all.Appends[i]; a.Outcome == check.Unknown {
			unknown[a.Value] = a
		}
	}
	for _, r := range final {
		for _, record := range r.Records {
			if a := unknown[record.Value]; a != nil {
				a.Log = r.Log
			}
		}
	}
}

// probe asks for the tail of one shard after the other until ctx ends. These answers are what
// makes linearizability more than the order of the log.
func (r *run) probe(ctx context.Context, of driver.Tailer) {
	every := max(10*time.Millisecond, (r.Warmup+r.Duration)/100_000)
	for n := 0; r.sleepUntil(ctx, r.now()+every) == nil; n++ {
		s := r.streams[n%len(r.streams)]
		shard, called := uint32(n/len(r.streams)%s.Shards), r.now()
		try, cancel := context.WithTimeout(ctx, 3*time.Second)
		next, err := of.Tail(try, s.Stream.Stream, shard)
		cancel()
		if h := s.history; err == nil { // one that failed changes nothing and tells nothing
			h.mu.Lock()
			h.all.Tails = append(h.all.Tails, check.Tail{Log: h.log(shard), Called: called, Returned: r.now(), Next: next})
			h.mu.Unlock()
		}
	}
}

// checkHistory judges the histories of all streams, and returns them as one.
func (r *run) checkHistory() *check.History {
	var all check.History
	judge := func(h check.History) {
		report := check.Check(&h)
		v := verify.Verdict{Examples: report.Examples}
		for _, n := range report.Count {
			v.Anomalies += uint64(n)
		}
		r.found(v)
		all.Add(h)
	}
	for _, s := range r.streams {
		judge(s.history.all)
	}
	if r.contest != nil {
		judge(r.contest.history())
	}
	return &all
}
