package queue

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
)

// Op is an operation on one shard of a queue.
type Op uint8

// The operations, with the fields of [Call] and [Reply] that they use. The numbers are sent
// between brokers.
const (
	OpStatus    Op = iota + 1 // Returns Status, and wakes no shard.
	OpCreate                  // Creates the queue with Settings, unless it exists.
	OpConfigure               // Creates the queue, or changes its Settings.
	OpForget                  // Deletes the queue.
	OpWait                    // Waits up to Wait until a record is available, and returns Ready.
	OpTake                    // Leases up to Limit records, and returns Deliveries.
	OpSettle                  // Applies Settlement, and returns Stale.
	OpFetch                   // Returns the record at From in Letters, if the shard has it.
	OpAppend                  // Appends Batch to an internal shard.
	OpList                    // Returns up to Limit Letters between From and Until, and Next.
	OpRedrive                 // Redrives IDs, or else some letters between From and Until. Returns Count and Next.
	OpDiscard                 // As OpRedrive, but discards the letters.
	OpArchive                 // Waits until the entries of a shard are in the bucket.
)

// Call is a request to the leader of one shard of a queue.
type Call struct {
	Op    Op
	Queue Ref
	Shard meta.ShardID // A shard of the source stream, or of the queue's internal stream.

	Settings    Settings
	Wait        time.Duration
	Limit       int
	Settlement  Settlement
	Batch       []byte
	From, Until meta.Offset
	IDs         []meta.Offset
}

// Reply is the result of a [Call].
type Reply struct {
	// Missing says that the shard does not have the queue. After OpRedrive and OpDiscard it says
	// that there is no letter with the id Next. Nothing was changed.
	Missing bool
	// ConsumerGroup says that the group exists in the shard, but is not a queue.
	ConsumerGroup bool

	Ready      bool
	Deliveries []Delivery
	Stale      []int // Indexes into the receipts.
	Letters    []Letter
	Count      uint64
	Next       meta.Offset
	Status     ShardStatus
}

// ShardStatus describes a queue in one shard.
type ShardStatus struct {
	Shard       uint32
	Settings    Settings
	Position    meta.Offset // Every record below it is finished.
	Start, Tail meta.Offset
	Unfinished  uint64 // The records in the shard that are not done, including those never delivered.
	Leased      uint64
	Delayed     uint64
	Scheduled   uint64      // The part of Delayed that waits for the time in a header.
	NextDue     meta.Micros // None of those is due earlier.
	Dying       uint64      // Records that wait to be stored as dead letters.
	Removed     uint64      // Records that were trimmed or compacted before they were finished.
	AtLimit     bool        // New records wait because too many are unfinished.
	LowOnSpace  bool        // They would wait even with a higher Settings.MaxUnfinished; see [State.Crowded].
}

// Serve runs a call on this broker. The error is a [meta.NotLeader] if another broker leads the shard.
func (s *Service) Serve(ctx context.Context, c Call) (Reply, error) {
	group := c.Queue.Group
	switch c.Op {
	case OpStatus:
		return s.status(ctx, &c)
	case OpForget:
		return Reply{}, s.host.Forget(ctx, c.Shard, group)
	case OpFetch:
		return s.fetch(ctx, &c)
	case OpAppend:
		return Reply{}, s.host.Append(ctx, c.Shard, c.Batch)
	case OpArchive:
		return Reply{}, s.host.Archive(ctx, c.Shard)
	case OpWait, OpTake:
		if namespace := c.Queue.Stream.Namespace; s.memory.Overflows(namespace) && s.find(c.Shard, group) == nil {
			why := "the queues of namespace " + namespace + " have used their part of the broker's memory"
			return Reply{}, &meta.Throttled{RetryAfter: time.Second, Why: why}
		}
	case OpCreate, OpConfigure, OpList, OpRedrive, OpDiscard:
		err := s.host.Create(ctx, c.Shard, group, c.Settings.stored())
		if _, wrong := errors.AsType[*replica.WrongMode](err); wrong {
			return Reply{ConsumerGroup: true}, nil
		} else if err != nil || c.Op == OpCreate {
			return Reply{}, err
		}
	}
	l, err := s.acquire(ctx, c.Queue, c.Shard)
	if l == nil {
		return Reply{Missing: err == nil}, err
	}
	defer l.leave()
	var reply Reply
	switch c.Op {
	case OpConfigure:
		err = l.configure(ctx, c.Settings)
	case OpWait:
		reply.Ready, err = l.wait(ctx, c.Wait)
	case OpTake:
		reply.Deliveries, err = l.take(ctx, c.Limit)
		if err == nil && len(reply.Deliveries) == 0 {
			l.awaitSchedule(ctx)
		}
	case OpSettle:
		reply.Stale, err = l.settle(ctx, &c.Settlement)
	case OpList, OpRedrive, OpDiscard:
		reply, err = l.serveLetters(ctx, &c)
	default:
		err = meta.Invalidf("queue operation %d is not known to this broker: upgrade it", c.Op)
	}
	return reply, err
}

// status implements [OpStatus].
func (s *Service) status(ctx context.Context, c *Call) (Reply, error) {
	st, err := s.host.Peek(ctx, c.Shard, c.Queue.Group)
	if err != nil {
		return Reply{}, err
	}
	p := &st.Position
	reply := Reply{Missing: p.Queue == nil, ConsumerGroup: p.Queue == nil && p.Group != ""}
	out := &reply.Status
	*out = ShardStatus{Shard: c.Shard.Shard, Position: max(p.Offset, st.Start), Start: st.Start, Tail: st.Tail, Unfinished: p.Unfinished(st.Start, st.Tail-st.Hidden)}
	if reply.Missing {
		return reply, nil
	}
	out.Settings, out.Removed = settingsOf(p.Queue.Settings), p.Queue.Removed+p.Unfinished(0, st.Start)
	now := meta.MicrosOf(time.Now())
	for _, r := range p.Queue.Ranges {
		switch n := uint64(max(r.Next, st.Start) - max(r.First, st.Start)); {
		case r.Failures == entry.Done:
		case r.Failures >= p.Queue.Settings.MaxAttempts:
			out.Dying += n
		case r.RetryAt > now:
			out.Delayed += n
		}
	}
	if l := s.find(c.Shard, c.Queue.Group); l == nil && NeedsLane(p.Queue, st.Start) {
		s.Resume(c.Queue, c.Shard)
	} else if l != nil {
		l.mu.Lock()
		if _, _, err := l.refresh(); err == nil {
			out.Leased, out.AtLimit = uint64(l.machine.leases), l.machine.full()
			out.LowOnSpace = out.AtLimit && (l.machine.crowded || l.machine.tight) && len(l.machine.slots) >= crowdedLimit
		}
		l.unlock()
	}
	out.AtLimit = out.AtLimit || out.Delayed+out.Dying >= uint64(out.Settings.MaxUnfinished)
	out.Scheduled, out.NextDue = p.Queue.Scheduled(st.Start, st.Tail)
	out.Delayed += out.Scheduled
	return reply, nil
}
