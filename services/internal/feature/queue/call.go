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
	OpStatus        Op = iota + 1 // Returns Status, for which it reads for up to Wait, and Next, the first offset that is not done. It wakes no shard.
	OpCreate                      // Creates the queue with Settings, unless it exists.
	OpConfigure                   // Creates the queue, or changes its Settings.
	OpForget                      // Deletes the queue.
	OpWait                        // Waits up to Wait until a record is available, and returns Ready.
	OpTake                        // Leases up to Limit records, and returns Deliveries.
	OpSettle                      // Applies Settlement, returns Stale, and exchanges Streak.
	OpFetch                       // Returns the record at From in Letters, if the shard has it.
	OpAppend                      // Appends Batch to an internal shard.
	OpList                        // Returns up to Limit Letters between From and Until, and Next.
	OpRedrive                     // Redrives IDs, or else some letters between From and Until. Returns Count and Next.
	OpDiscard                     // As OpRedrive, but discards the letters.
	OpArchive                     // Waits until the entries of a shard are in the bucket.
	OpLookup                      // Returns the Job whose record is at offset From of shard Source.
	OpCancel                      // As OpLookup, but cancels the job if possible.
	OpPermit                      // Returns a Count of up to Limit permits of the rate limit, which are valid after Wait.
	OpLock                        // Replaces the Locks of a source shard, and returns the granted Keys.
	OpRenewLocks                  // Makes the redriven shard send its locks, also to shard Source.
	OpNoteCancelled               // Records that the redriven copy of the record at From was cancelled.
	OpSetPush                     // Stores Push if its version is higher, and returns the stored one in Status.
	OpRetry                       // As OpLookup, but ends the wait for the job's retry.
	OpJobs                        // Returns up to Limit Jobs that Search selects from From on, and Next.
	OpSearch                      // Returns the first record that Search selects from From on in Letters, and Next.
	OpFindPurged                  // Reads letters from From up to Next. Count is the offset after the last purged one, or 0.
	OpErase                       // Moves some letters between From and Until that were not purged, and returns Next.
	OpShareStreak                 // Exchanges Streak with the shard's broker. It wakes no shard.
	OpQueues                      // Returns the names of the shard's Queues. It wakes no shard.
)

// Internal reports whether the operation is only for the shards of a queue's internal stream.
func (op Op) Internal() bool {
	return op >= OpAppend && op <= OpDiscard || op == OpRenewLocks || op == OpFindPurged || op == OpErase
}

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
	Source      uint32
	Streak      Streak
	Locks       entry.KeyLocks
	Search      Search
	Push        Push // Also for OpCreate.
	ForPush     bool // The caller of OpWait or OpTake is the queue's push. It is not sent between brokers.
}

// Reply is the result of a [Call].
type Reply struct {
	// Missing says that the shard does not have the queue. After OpRedrive and OpDiscard it says
	// that there is no letter with the id Next. Nothing was changed.
	Missing bool
	// ConsumerGroup says that the group exists in the shard, but is not a queue.
	ConsumerGroup bool
	// WrongWorker says that the queue has a push and the caller is a worker, or the reverse.
	WrongWorker bool

	Ready      bool
	Deliveries []Delivery
	Stale      []int // Indexes into the receipts.
	Letters    []Letter
	Count      uint64
	Next       meta.Offset
	Status     ShardStatus
	Streak     Streak
	Keys       []uint64
	Wait       time.Duration
	Job        JobStatus
	Jobs       []ListedJob
	Queues     []string
}

// Serve runs a call on this broker. The error is a [meta.NotLeader] if another broker leads the shard.
func (s *Service) Serve(ctx context.Context, c Call) (Reply, error) {
	group := c.Queue.Group
	switch c.Op {
	case OpStatus:
		return s.status(ctx, &c)
	case OpQueues:
		names, err := s.host.Queues(ctx, c.Shard)
		return Reply{Queues: names}, err
	case OpForget:
		return Reply{}, s.host.Forget(ctx, c.Shard, group)
	case OpShareStreak:
		return Reply{Streak: s.shareStreak(c.Queue, c.Streak)}, s.leads(ctx, &c)
	case OpFetch:
		return s.fetch(ctx, &c)
	case OpFindPurged:
		return s.findPurged(ctx, &c)
	case OpSearch:
		return s.search(ctx, &c)
	case OpJobs:
		if st, err := s.host.Peek(ctx, c.Shard, group); err != nil || st.Position.Unfinished(st.Start, st.Tail) == 0 {
			return Reply{Next: meta.MaxOffset}, err // The shard need not wake.
		}
	case OpAppend:
		return Reply{}, s.host.Append(ctx, c.Shard, c.Batch)
	case OpArchive:
		return Reply{}, s.host.Archive(ctx, c.Shard)
	case OpWait, OpTake:
		if namespace := c.Queue.Stream.Namespace; s.memory.Overflows(namespace) && s.find(c.Shard, group) == nil {
			why := "the queues of namespace " + namespace + " have used their part of the broker's memory"
			return Reply{}, &meta.Throttled{RetryAfter: time.Second, Why: why}
		}
	case OpLookup, OpCancel, OpRetry:
		if !c.Shard.Stream.Internal() {
			break
		}
		st, err := s.host.Peek(ctx, c.Shard, group)
		if err == nil && st.Position.Unfinished(st.Start, st.Tail) == 0 { // The shard need not wake.
			return Reply{}, nil
		} else if err == nil && st.Position.Queue == nil && c.Shard.Shard == lettersShard {
			err = s.host.Create(ctx, c.Shard, group, Settings{}.stored())
		}
		if err != nil {
			return Reply{}, err
		}
	case OpCreate, OpConfigure, OpList, OpRedrive, OpDiscard, OpErase:
		err := s.host.Create(ctx, c.Shard, group, withPush(c.Settings.stored(), c.Push))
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
	if (c.Op == OpWait || c.Op == OpTake) && l.pushes() != c.ForPush {
		return Reply{WrongWorker: true}, nil
	}
	var reply Reply
	switch c.Op {
	case OpConfigure:
		err = l.configure(ctx, c.Settings)
	case OpSetPush:
		reply.Status.Push, err = l.setPush(ctx, c.Push)
	case OpWait:
		reply.Ready, err = l.wait(ctx, c.Wait)
	case OpTake:
		reply.Deliveries, err = l.take(ctx, c.Limit, c.ForPush)
		if err == nil && len(reply.Deliveries) == 0 {
			l.awaitSchedule(ctx)
		}
	case OpSettle:
		reply, err = l.settle(ctx, &c.Settlement, c.Streak)
	case OpLookup, OpCancel, OpRetry:
		reply.Job, err = l.serveJob(ctx, &c)
	case OpJobs:
		reply.Jobs, reply.Next, err = l.listJobs(ctx, &c)
	case OpErase:
		reply.Next, err = l.erase(ctx, c.From, c.Until)
	case OpNoteCancelled:
		err = l.noteCancelled(ctx, c.From)
	case OpPermit:
		reply = l.grant(c.Limit)
	case OpLock:
		reply.Keys, err = l.lock(ctx, c.Locks)
	case OpRenewLocks:
		err = l.renewLocks(ctx, c.Source)
	case OpList, OpRedrive, OpDiscard:
		reply, err = l.serveLetters(ctx, &c)
	default:
		err = meta.Invalidf("queue operation %d is not known to this broker: upgrade it", c.Op)
	}
	return reply, err
}
