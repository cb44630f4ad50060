package queue

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// Serve runs a call on this broker. The error is a [meta.NotLeader] if another broker leads the shard.
//
// The first requests below need no lane. The others need one, which wakes the shard, so some of
// them first check whether that can be avoided or must be refused.
func (s *Service) Serve(ctx context.Context, c Call) (Reply[any], error) {
	switch r := c.Request.(type) {
	case StatusRequest:
		status, err := s.status(ctx, &c, r)
		return Reply[any]{status.Refusal, status.Result}, err
	case QueuesRequest:
		return replyWith(s.host.Queues(ctx, c.Shard))
	case CreateRequest:
		refusal, err := s.createHere(ctx, &c, r.Settings, r.Push)
		return Reply[any]{Refusal: refusal}, err
	case ForgetRequest:
		return Reply[any]{}, s.host.Forget(ctx, c.Shard, c.Queue.Group)
	case ArchiveRequest:
		return Reply[any]{}, s.host.Archive(ctx, c.Shard)
	case AppendRequest:
		return Reply[any]{}, s.host.Append(ctx, c.Shard, r.Batch)
	case ShareStreakRequest:
		return replyWith(s.shareStreak(c.Queue, r.Streak), s.leads(ctx, &c))
	case FetchRequest:
		return replyWith(s.fetch(ctx, c.Queue, c.Shard, r.Offset))
	case SearchRequest:
		return replyWith(s.search(ctx, &c, r))
	case FindPurgedRequest:
		return replyWith(s.findPurged(ctx, &c, r.From))

	case WaitRequest, TakeRequest:
		return s.serveReceiver(ctx, &c)
	case JobRequest:
		return s.serveJob(ctx, &c)
	case ListJobsRequest:
		return s.serveJobList(ctx, &c)
	case ConfigureRequest:
		return s.createAndServe(ctx, &c, r.Settings)
	case ListLettersRequest, ResolveRequest, EraseRequest:
		return s.createAndServe(ctx, &c, Settings{}) // The shard of letters becomes a queue at its first use.
	}
	return s.serveInLane(ctx, &c)
}

// replyWith turns the results of a function into a reply without a refusal.
func replyWith[R any](result R, err error) (Reply[any], error) {
	return Reply[any]{Result: result}, err
}

// createHere creates the queue in the call's shard, unless it exists there.
func (s *Service) createHere(ctx context.Context, c *Call, settings Settings, push Push) (Refusal, error) {
	err := s.host.Create(ctx, c.Shard, c.Queue.Group, withPush(settings.stored(), push))
	if _, wrong := errors.AsType[*replica.WrongMode](err); wrong {
		return Refusal{ConsumerGroup: true}, nil
	}
	return Refusal{}, err
}

func (s *Service) createAndServe(ctx context.Context, c *Call, settings Settings) (Reply[any], error) {
	refusal, err := s.createHere(ctx, c, settings, Push{})
	if err != nil {
		return Reply[any]{}, err
	}
	if refusal.ConsumerGroup {
		return Reply[any]{Refusal: refusal}, nil
	}
	return s.serveInLane(ctx, c)
}

// serveReceiver starts no lane for a namespace whose queues have used their memory.
func (s *Service) serveReceiver(ctx context.Context, c *Call) (Reply[any], error) {
	namespace := c.Queue.Stream.Namespace
	if s.memory.Overflows(namespace) && s.find(c.Shard, c.Queue.Group) == nil {
		why := "the queues of namespace " + namespace + " have used their part of the broker's memory"
		return Reply[any]{}, &meta.Throttled{RetryAfter: time.Second, Why: why}
	}
	return s.serveInLane(ctx, c)
}

// serveJob does not wake an internal shard that has no unfinished copies.
func (s *Service) serveJob(ctx context.Context, c *Call) (Reply[any], error) {
	if !c.Shard.Stream.Internal() {
		return s.serveInLane(ctx, c)
	}
	st, err := s.host.Peek(ctx, c.Shard, c.Queue.Group)
	if err != nil {
		return Reply[any]{}, err
	}
	if st.Position.Unfinished(st.Start, st.Tail) == 0 {
		return Reply[any]{}, nil
	}
	if st.Position.Queue == nil && c.Shard.Shard == lettersShard {
		if err := s.host.Create(ctx, c.Shard, c.Queue.Group, Settings{}.stored()); err != nil {
			return Reply[any]{}, err
		}
	}
	return s.serveInLane(ctx, c)
}

// serveJobList does not wake a shard that has no unfinished jobs.
func (s *Service) serveJobList(ctx context.Context, c *Call) (Reply[any], error) {
	st, err := s.host.Peek(ctx, c.Shard, c.Queue.Group)
	if err != nil {
		return Reply[any]{}, err
	}
	if st.Position.Unfinished(st.Start, st.Tail) == 0 {
		return replyWith(ListJobsResult{Next: meta.MaxOffset}, nil)
	}
	return s.serveInLane(ctx, c)
}

// serveInLane runs a request in the queue's lane, which it starts if necessary.
func (s *Service) serveInLane(ctx context.Context, c *Call) (Reply[any], error) {
	l, err := s.acquire(ctx, c.Queue, c.Shard)
	if l == nil {
		return Reply[any]{Refusal: Refusal{Missing: err == nil}}, err
	}
	defer l.leave()
	return l.serve(ctx, c.Request)
}

func (l *lane) serve(ctx context.Context, request Request) (Reply[any], error) {
	wrongWorker := Reply[any]{Refusal: Refusal{WrongWorker: true}}
	switch r := request.(type) {
	case ConfigureRequest:
		return Reply[any]{}, l.configure(ctx, r.Settings)
	case SetPushRequest:
		return replyWith(l.setPush(ctx, r.Push))
	case WaitRequest:
		if l.pushes() != r.ForPush {
			return wrongWorker, nil
		}
		return replyWith(l.wait(ctx, r.Timeout))
	case TakeRequest:
		if l.pushes() != r.ForPush {
			return wrongWorker, nil
		}
		deliveries, err := l.take(ctx, r.Limit, r.ForPush)
		if err == nil && len(deliveries) == 0 {
			l.awaitSchedule(ctx)
		}
		return replyWith(deliveries, err)
	case SettleRequest:
		return replyWith(l.settle(ctx, &r.Settlement, r.Streak))
	case PermitRequest:
		return replyWith(l.grant(r.Limit), nil)
	case LockRequest:
		return replyWith(l.lock(ctx, r.Locks))
	case RenewLocksRequest:
		return Reply[any]{}, l.renewLocks(ctx, r.Source)
	case JobRequest:
		return replyWith(l.serveJob(ctx, r))
	case NoteCancelledRequest:
		return Reply[any]{}, l.noteCancelled(ctx, r.Offset)
	case ListJobsRequest:
		return replyWith(l.listJobs(ctx, r))
	case ListLettersRequest:
		return replyWith(l.listLetters(ctx, r))
	case ResolveRequest:
		resolved, err := l.resolve(ctx, r)
		return Reply[any]{resolved.Refusal, resolved.Result}, err
	case EraseRequest:
		return replyWith(l.erase(ctx, r.From, r.Until))
	}
	return Reply[any]{}, meta.Invalidf("a queue cannot serve a request of type %T", request)
}
