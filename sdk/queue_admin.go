package sdk

import (
	"context"
	"iter"
	"math"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// QueueSettings are the settings of a queue.
type QueueSettings struct {
	// Lease is how long a worker may hold a job without extending it: 100 ms to 12 h, by default 30 s.
	Lease time.Duration
	// MaxAttempts is the number of failed attempts after which a record becomes a dead letter: 1 to
	// 1000, by default 10. With the default back-off, those last about an hour.
	MaxAttempts int
	// MaxUnfinished limits the records of a shard that were delivered and are not finished: 1 to
	// 100,000, by default 10,000. At the limit, new records wait.
	MaxUnfinished int
	// JobTimeout is the longest time for one attempt: 100 ms to 7 days, by default none. A negative
	// value removes the limit.
	JobTimeout time.Duration
	// Ordered makes the queue run the jobs of each key one at a time and in order, also through retries.
	// Unordered turns that off again. Either change ends all leases, so it needs [Confirmed] while jobs run.
	Ordered, Unordered bool
	// RetryDelay is the back-off after a first failed attempt: 1 ms to 7 days. It doubles with
	// each further one, and up to half of it is added at random. [RetryAfter], [Job.Nack] and
	// [WorkOptions.RetryDelay] take precedence. A negative value restores the default; see [WorkOptions.RetryDelay].
	RetryDelay time.Duration
	// MaxRetryDelay is the longest back-off. A negative value restores the default, 256 times RetryDelay.
	MaxRetryDelay time.Duration
	// RateLimit is the most deliveries a second to all workers together. A negative value removes the limit.
	RateLimit float64
	// OutageGrace is for how long the queue only probes, and counts no attempts, when five different jobs have
	// failed and no later one has succeeded: 1 s to 7 days, by default 15 minutes. A negative value turns
	// probing off. [Queue.Describe] returns the value that is in effect.
	OutageGrace time.Duration
	// Filter makes the queue deliver only the records whose headers match, such as "role=user". The others count
	// as done. Conditions are separated by commas, and must all hold: NAME=VALUE, NAME=A|B, NAME!=VALUE, NAME
	// (present) and !NAME (absent). Characters other than letters, digits and -_.:/@+ are percent-encoded.
	// A new filter needs [Confirmed] while jobs are unfinished.
	Filter string
	// NoFilter removes the filter.
	NoFilter bool
	// ExpireJobs lets retention, compaction and the expiry of the stream remove unfinished jobs, dead letters and
	// the push. KeepJobs restores the default, in which they wait for the queue.
	ExpireJobs, KeepJobs bool
}

// Configure creates the queue or changes its settings for all workers. A zero field keeps its value. It returns
// all settings. The start of a worker should use [Queue.Ensure] instead.
func (q *Queue) Configure(ctx context.Context, s QueueSettings) (QueueSettings, error) {
	return q.apply(ctx, q.op("configure"), s, varvev1.ConfigureMode_CONFIGURE_MODE_UNSPECIFIED)
}

// Ensure creates the queue with the given settings, and never changes a queue that exists. If that differs in a field
// which is not zero, the error is [ErrExists] and names the setting. It returns all settings.
func (q *Queue) Ensure(ctx context.Context, s QueueSettings) (QueueSettings, error) {
	return q.apply(ctx, q.op("open"), s, varvev1.ConfigureMode_CONFIGURE_MODE_ENSURE)
}

func (q *Queue) apply(ctx context.Context, op string, s QueueSettings, mode varvev1.ConfigureMode) (QueueSettings, error) {
	settings, err := s.message(op)
	if err != nil {
		return QueueSettings{}, err
	}
	settings, err = q.configure(ctx, op, settings, mode)
	return QueueSettings{
		Lease: settings.GetLease().AsDuration(), MaxAttempts: int(settings.GetMaxAttempts()), MaxUnfinished: int(settings.GetMaxUnfinished()),
		JobTimeout: settings.GetJobTimeout().AsDuration(), Ordered: settings.GetOrdered(),
		RetryDelay: settings.GetRetryDelay().AsDuration(), MaxRetryDelay: settings.GetMaxRetryDelay().AsDuration(),
		RateLimit: settings.GetRateLimit(), OutageGrace: settings.GetOutageGrace().AsDuration(), Filter: settings.GetFilter(),
		ExpireJobs: settings.GetExpireJobs(),
	}, err
}

func (s QueueSettings) message(op string) (*varvev1.QueueSettings, error) {
	if min(s.MaxAttempts, s.MaxUnfinished) < 0 {
		return nil, invalidf(op, "the limits on attempts and on unfinished records must not be negative")
	}
	settings := &varvev1.QueueSettings{
		Lease: durationpb.New(s.Lease), MaxAttempts: uint32(min(s.MaxAttempts, math.MaxInt32)), MaxUnfinished: uint32(min(s.MaxUnfinished, math.MaxInt32)),
		JobTimeout: removable(s.JobTimeout), RetryDelay: removable(s.RetryDelay), MaxRetryDelay: removable(s.MaxRetryDelay), OutageGrace: removable(s.OutageGrace),
	}
	if s.Ordered && s.Unordered {
		return nil, invalidf(op, "both Ordered and Unordered are set")
	} else if s.Ordered || s.Unordered {
		settings.Ordered = &s.Ordered
	}
	if s.ExpireJobs && s.KeepJobs {
		return nil, invalidf(op, "both ExpireJobs and KeepJobs are set")
	}
	if s.ExpireJobs || s.KeepJobs {
		settings.ExpireJobs = &s.ExpireJobs
	}
	if s.Filter != "" && s.NoFilter {
		return nil, invalidf(op, "both Filter and NoFilter are set")
	}
	if !utf8.ValidString(s.Filter) {
		return nil, invalidf(op, "the filter is not valid UTF-8: percent-encode other bytes")
	}
	if s.Filter != "" || s.NoFilter {
		settings.Filter = &s.Filter
	}
	if s.RateLimit != 0 {
		settings.RateLimit = new(max(s.RateLimit, 0))
	}
	return settings, nil
}

// removable encodes a setting that 0 keeps and a negative value removes.
func removable(d time.Duration) *durationpb.Duration {
	if d == 0 {
		return nil
	}
	return durationpb.New(max(d, 0))
}

func (q *Queue) configure(ctx context.Context, op string, want *varvev1.QueueSettings, mode varvev1.ConfigureMode) (*varvev1.QueueSettings, error) {
	request := &varvev1.ConfigureQueueRequest{Stream: q.stream, Group: q.group, Settings: want, Mode: mode, Confirm: isConfirmed(ctx)}
	r, err := call(ctx, q.client, op, always, request,
		func(e *endpoint, ctx context.Context, r *varvev1.ConfigureQueueRequest) (*varvev1.ConfigureQueueResponse, error) {
			return e.queues.ConfigureQueue(ctx, r)
		})
	return r.GetSettings(), err
}

// Pause stops the delivery of jobs to all workers. Those that are leased can still be finished. The error
// is [ErrNotFound] if the queue does not exist.
func (q *Queue) Pause(ctx context.Context) error { return q.setPaused(ctx, "pause", true) }

// Resume undoes [Queue.Pause].
func (q *Queue) Resume(ctx context.Context) error { return q.setPaused(ctx, "resume", false) }

func (q *Queue) setPaused(ctx context.Context, verb string, paused bool) error {
	_, err := q.Describe(ctx) // A misspelled name must not create a queue.
	if err == nil {
		_, err = q.configure(ctx, q.op(verb), &varvev1.QueueSettings{Paused: &paused}, varvev1.ConfigureMode_CONFIGURE_MODE_UNSPECIFIED)
	}
	return err
}

// Queues returns the names of a stream's queues, in order. It wakes no shard.
func (c *Client) Queues(ctx context.Context, stream string) (names []string, _ error) {
	positions, err := c.Positions(ctx, Shard{Stream: stream}, "")
	for _, p := range positions {
		if p.Queue {
			names = append(names, p.Group)
		}
	}
	return names, err
}

// Describe returns the queue's settings and progress. The error is [ErrNotFound] if the queue does
// not exist.
func (q *Queue) Describe(ctx context.Context) (*varvev1.DescribeQueueResponse, error) {
	return call(ctx, q.client, q.op("describe"), readOnly, &varvev1.DescribeQueueRequest{Stream: q.stream, Group: q.group},
		func(e *endpoint, ctx context.Context, r *varvev1.DescribeQueueRequest) (*varvev1.DescribeQueueResponse, error) {
			return e.queues.DescribeQueue(ctx, r)
		})
}

// Delete deletes the queue and its dead letters. Its running workers end with [ErrNotFound]. A worker that
// starts later creates a new queue, which begins at the stream's first record.
func (q *Queue) Delete(ctx context.Context) error {
	_, err := call(ctx, q.client, q.op("delete"), certain, &varvev1.DeleteQueueRequest{Stream: q.stream, Group: q.group},
		func(e *endpoint, ctx context.Context, r *varvev1.DeleteQueueRequest) (*varvev1.DeleteQueueResponse, error) {
			return e.queues.DeleteQueue(ctx, r)
		})
	return err
}

// DeadLetter is a record that was rejected or had no attempts left.
type DeadLetter struct {
	ID       uint64 // Names the letter within its queue.
	Record          // The original, with its place in the stream.
	Attempts int
	Reason   string // Of the last failure.
	DeadTime time.Time
	// Omitted says that key, value and headers are missing: the record was too large to copy, and
	// the stream no longer has it.
	Omitted bool
	// Stack has the innermost calls of a Go handler that panicked. It shares 1024 bytes with Reason.
	Stack string
}

// DeadLetters yields the queue's dead letters, oldest first. An error ends the sequence.
func (q *Queue) DeadLetters(ctx context.Context) iter.Seq2[DeadLetter, error] {
	return q.DeadLettersFrom(ctx, 0)
}

// DeadLettersFrom is [Queue.DeadLetters] from an id on.
func (q *Queue) DeadLettersFrom(ctx context.Context, id uint64) iter.Seq2[DeadLetter, error] {
	return func(yield func(DeadLetter, error) bool) {
		request := &varvev1.ListDeadLettersRequest{Stream: q.stream, Group: q.group, FromId: id, MaxLetters: maxJobs}
		for {
			r, err := call(ctx, q.client, q.op("list the dead letters of"), readOnly, request,
				func(e *endpoint, ctx context.Context, r *varvev1.ListDeadLettersRequest) (*varvev1.ListDeadLettersResponse, error) {
					return e.queues.ListDeadLetters(ctx, r)
				})
			if err != nil {
				yield(DeadLetter{}, err)
				return
			}
			for _, l := range r.GetLetters() {
				letter := DeadLetter{
					ID: l.GetId(), Record: queuedRecord(l.GetRecord(), l.GetShard(), r.GetIncarnation()),
					Attempts: int(l.GetAttempts()), DeadTime: l.GetDeadTime().AsTime(), Omitted: l.GetOmitted(),
				}
				letter.Reason, letter.Stack, _ = strings.Cut(l.GetReason(), stackHeading)
				if !yield(letter, nil) {
					return
				}
			}
			if r.NextId == nil {
				return
			}
			request.FromId, request.Incarnation = r.GetNextId(), optional(r.GetIncarnation())
		}
	}
}

// Redrive returns up to 1000 dead letters to this queue, with all their attempts. No other group
// sees them again. If an id does not exist, the error is [ErrNotFound] and nothing changes.
func (q *Queue) Redrive(ctx context.Context, ids ...uint64) (int, error) {
	return q.redrive(ctx, &varvev1.RedriveDeadLettersRequest{Stream: q.stream, Group: q.group, Ids: ids})
}

// RedriveAll redrives the dead letters that exist when it begins, and returns their number.
func (q *Queue) RedriveAll(ctx context.Context) (int, error) {
	return q.redrive(ctx, &varvev1.RedriveDeadLettersRequest{Stream: q.stream, Group: q.group, All: true})
}

func (q *Queue) redrive(ctx context.Context, request *varvev1.RedriveDeadLettersRequest) (int, error) {
	r, err := call(ctx, q.client, q.op("redrive dead letters of"), certain, request,
		func(e *endpoint, ctx context.Context, r *varvev1.RedriveDeadLettersRequest) (*varvev1.RedriveDeadLettersResponse, error) {
			return e.queues.RedriveDeadLetters(ctx, r)
		})
	return int(r.GetCount()), err
}

// Discard deletes up to 1000 dead letters. If an id does not exist, the error is [ErrNotFound] and
// nothing changes.
func (q *Queue) Discard(ctx context.Context, ids ...uint64) (int, error) {
	return q.discard(ctx, &varvev1.DiscardDeadLettersRequest{Stream: q.stream, Group: q.group, Ids: ids})
}

// DiscardAll deletes the dead letters that exist when it begins, and returns their number.
func (q *Queue) DiscardAll(ctx context.Context) (int, error) {
	return q.discard(ctx, &varvev1.DiscardDeadLettersRequest{Stream: q.stream, Group: q.group, All: true})
}

func (q *Queue) discard(ctx context.Context, request *varvev1.DiscardDeadLettersRequest) (int, error) {
	r, err := call(ctx, q.client, q.op("discard dead letters of"), certain, request,
		func(e *endpoint, ctx context.Context, r *varvev1.DiscardDeadLettersRequest) (*varvev1.DiscardDeadLettersResponse, error) {
			return e.queues.DiscardDeadLetters(ctx, r)
		})
	return int(r.GetCount()), err
}
