package queue

import (
	"context"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/replica"
)

// oneKeyHost has records with the same key at all even offsets, and counts its reads.
type oneKeyHost struct {
	Host
	tail  meta.Offset
	reads int
}

func (h *oneKeyHost) Read(_ context.Context, _ meta.ShardID, from meta.Offset, _ int) (Records, error) {
	h.reads++
	out := Records{Next: min(from+10, h.tail)}
	for offset := from + from%2; offset < out.Next; offset += 2 {
		out.List = append(out.List, Record{Record: batch.Record{Key: []byte("ada"), Offset: int64(offset)}, AppendTime: 1})
	}
	return out, nil
}

func TestRepeatedCountOfBlockedJobsReadsOnlyNewRecords(t *testing.T) {
	host := new(oneKeyHost)
	s := Service{host: host, backlogs: backlogs{all: map[backlogKey]*backlog{}}}
	for _, step := range []struct {
		tail    meta.Offset
		blocked uint64
		reads   int
	}{{100, 49, 10}, {100, 49, 0}, {110, 54, 1}} {
		host.tail, host.reads = step.tail, 0
		out := ShardStatus{Settings: Settings{Ordered: On}, Unfinished: uint64(step.tail / 2), Leased: 1}
		st := State{Position: replica.Position{Queue: new(replica.Queue)}, Tail: step.tail, Now: 2}
		s.countBlocked(t.Context(), new(Call), &tally{st: &st, out: &out}, []entry.Range{doneRange(0)}, 0)
		if out.Blocked != step.blocked || host.reads != step.reads {
			t.Errorf("%d jobs are blocked after %d reads, want %+v", out.Blocked, host.reads, step)
		}
	}
}
