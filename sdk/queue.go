package sdk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// ErrStaleReceipt says that a job's lease has ended: it expired, the job was settled before, or the
// queue was reset. A change of leader ends no lease.
// The record is delivered again unless it is done.
var ErrStaleReceipt = errors.New("the lease has ended")

// ErrJobTimeout is the cause with which a handler's context ends after [QueueSettings.JobTimeout].
var ErrJobTimeout = errors.New("the job timed out")

// Delay returns the header of a record that queues deliver only some time after it was appended, up to a
// year. Other readers see it at once. The append fails if the delay outlasts the retention of a stream
// that has no queue yet.
func Delay(d time.Duration) Header {
	return Header{Key: batch.DelayHeader, Value: []byte(max(d, 0).String())}
}

// DeliverAt is [Delay] until a time.
func DeliverAt(t time.Time) Header {
	return Header{Key: batch.DeliverAtHeader, Value: t.UTC().AppendFormat(nil, time.RFC3339Nano)}
}

// The limits of one request to a queue.
const (
	maxJobs       = 1000
	maxReason     = 1024
	maxQueueWait  = 30 * time.Second
	maxJobDelay   = 7 * 24 * time.Hour
	maxWorkerName = 128
)

// Queue is a group that hands single records of a stream to any number of workers. Delivery is at
// least once, and by default unordered. Most programs need only [Queue.Work]. A Queue is safe for concurrent use.
type Queue struct {
	client        *Client
	stream, group string
	worker        string // Names the caller in the queue's description.
}

// Queue returns the queue with the given group name on a stream. It makes no request. The queue is
// created, starting at the stream's first record, when it is first configured or received from.
func (c *Client) Queue(stream, group string) *Queue {
	return &Queue{client: c, stream: fullName(stream), group: group, worker: processName()}
}

func (q *Queue) op(verb string) string {
	return fmt.Sprintf("%s queue %s on %s", verb, q.group, q.stream)
}

// Job is a leased record. Finish it with one of [Job.Ack], [Job.Nack] and [Job.Reject] before the
// lease ends. The record's Lineage is 0.
//
// A test can pass a Job literal to a handler. If it has no Receipt, its methods do nothing and succeed.
type Job struct {
	Record
	// ID identifies the record in this queue. It stays the same in retries, and after a redrive, a reset, an
	// undelete or a restore, so store it with the result of work that must not be done twice.
	ID       string
	Attempt  int           // 1 plus the number of failed attempts.
	Redriven bool          // The record was a dead letter before.
	Lease    time.Duration // How long the lease lasts without an extension.
	Timeout  time.Duration // The queue's JobTimeout, or 0.
	Receipt  string        // Names the lease.
	// Alone says that earlier leases have expired, so the job may be crashing its workers. Hold no other
	// job while it runs, as [Queue.Work] does.
	Alone bool

	queue *Queue
}

// Receive leases up to limit jobs, at most 1000, and waits up to wait for the first. It returns no
// jobs and no error if there are none. It may return fewer jobs than are available.
func (q *Queue) Receive(ctx context.Context, limit int, wait time.Duration) ([]*Job, error) {
	if limit < 1 || limit > maxJobs || wait < 0 {
		return nil, invalidf(q.op("receive from"), "the limit is %d and the wait is %s: use a limit of 1 to %d and a wait of at least 0", limit, wait, maxJobs)
	}
	return q.receive(ctx, limit, wait, new(uint64))
}

// receive is Receive in one incarnation. If that is 0, receive sets it, and creates the queue if necessary.
func (q *Queue) receive(ctx context.Context, limit int, wait time.Duration, incarnation *uint64) ([]*Job, error) {
	for deadline := time.Now().Add(wait); ; {
		request := &varvev1.ReceiveRequest{
			Stream: q.stream, Incarnation: optional(*incarnation), Group: q.group, MaxRecords: uint32(limit), Worker: q.worker, MustExist: *incarnation != 0,
		}
		r, err := call(ctx, q.client, q.op("receive from"), always, request,
			func(e *endpoint, ctx context.Context, r *varvev1.ReceiveRequest) (*varvev1.ReceiveResponse, error) {
				r.Wait = e.pollWait(min(max(time.Until(deadline), 0), maxQueueWait))
				return e.queues.Receive(ctx, r)
			})
		if err != nil {
			return nil, err
		}
		*incarnation = r.GetIncarnation()
		var jobs []*Job
		for _, d := range r.GetDeliveries() {
			jobs = append(jobs, &Job{
				ID: d.GetId(), Record: queuedRecord(d.GetRecord(), d.GetShard(), *incarnation), Attempt: int(d.GetAttempt()), Redriven: d.GetRedriven(),
				Lease: d.GetLease().AsDuration(), Receipt: d.GetReceipt(), Alone: d.GetAlone(), Timeout: d.GetJobTimeout().AsDuration(), queue: q,
			})
		}
		if len(jobs) > 0 || !time.Now().Before(deadline) {
			return jobs, nil
		}
	}
}

func queuedRecord(m *varvev1.Record, shard uint32, incarnation uint64) Record {
	r := Record{
		Key: m.GetKey(), Value: m.GetValue(), Time: m.GetCreateTime().AsTime(),
		Shard: shard, Offset: m.GetOffset(), AppendTime: m.GetAppendTime().AsTime(), Incarnation: incarnation,
	}
	for _, h := range m.GetHeaders() {
		r.Headers = append(r.Headers, Header{Key: h.GetKey(), Value: h.GetValue()})
	}
	return r
}

// Ack finishes the job. Once it has succeeded, the record is not delivered again.
func (j *Job) Ack(ctx context.Context) error { return j.queue.Ack(ctx, j) }

// Nack reports a failed attempt. The record is delivered again after the delay, or becomes a dead
// letter with the given reason if it has no attempts left. The queue's back-off does not apply.
func (j *Job) Nack(ctx context.Context, delay time.Duration, reason string) error {
	return j.fail(ctx, delay, reason, false)
}

// fail is Nack. With useBackoff, the delay applies only if the queue has no back-off.
func (j *Job) fail(ctx context.Context, delay time.Duration, reason string, useBackoff bool) error {
	return j.queue.nack(ctx, []*Job{j}, &varvev1.NackRequest{Delay: durationpb.New(delay), Reason: clipReason(reason), UseBackoff: &useBackoff})[0]
}

// Postpone returns a job, which is delivered again after a delay of up to 7 days. The attempt does not count.
func (j *Job) Postpone(ctx context.Context, delay time.Duration) error {
	return j.queue.nack(ctx, []*Job{j}, &varvev1.NackRequest{Postpone: true, Delay: durationpb.New(max(delay, 0))})[0]
}

// Release returns a job that was not processed. The attempt does not count.
func (j *Job) Release(ctx context.Context) error {
	return j.queue.nack(ctx, []*Job{j}, &varvev1.NackRequest{Release: true})[0]
}

// Extend makes the lease end after the given time, or after the queue's lease if that is 0.
func (j *Job) Extend(ctx context.Context, lease time.Duration) error {
	return j.queue.extend(ctx, []*Job{j}, lease)[0]
}

// Reject makes the record a dead letter without further attempts.
func (j *Job) Reject(ctx context.Context, reason string) error {
	q := j.queue
	return q.settle(ctx, "reject a job of", []*Job{j}, func(e *endpoint, ctx context.Context, receipts []string) (settled, error) {
		return e.queues.Reject(ctx, &varvev1.RejectRequest{Stream: q.stream, Group: q.group, Receipts: receipts, Reason: clipReason(reason)})
	})[0]
}

// Ack finishes several jobs with one request. The error joins those of the jobs that failed; the
// others are finished.
func (q *Queue) Ack(ctx context.Context, jobs ...*Job) error {
	failed := slices.DeleteFunc(q.ack(ctx, jobs), func(err error) bool { return err == nil })
	if failed = slices.Compact(failed); len(failed) == 1 {
		return failed[0]
	}
	return errors.Join(failed...)
}

func (q *Queue) ack(ctx context.Context, jobs []*Job) []error {
	return q.settle(ctx, "acknowledge a job of", jobs, func(e *endpoint, ctx context.Context, receipts []string) (settled, error) {
		return e.queues.Ack(ctx, &varvev1.AckRequest{Stream: q.stream, Group: q.group, Receipts: receipts, Worker: q.worker})
	})
}

func (q *Queue) nack(ctx context.Context, jobs []*Job, r *varvev1.NackRequest) []error {
	return q.settle(ctx, "return a job to", jobs, func(e *endpoint, ctx context.Context, receipts []string) (settled, error) {
		r.Stream, r.Group, r.Receipts = q.stream, q.group, receipts
		return e.queues.Nack(ctx, r)
	})
}

func (q *Queue) extend(ctx context.Context, jobs []*Job, lease time.Duration) []error {
	return q.settle(ctx, "extend a lease of", jobs, func(e *endpoint, ctx context.Context, receipts []string) (settled, error) {
		return e.queues.Extend(ctx, &varvev1.ExtendRequest{Stream: q.stream, Group: q.group, Receipts: receipts, Lease: durationpb.New(lease), Worker: q.worker})
	})
}

// settled is the response to a request on receipts.
type settled interface {
	GetRefused() []*varvev1.RefusedReceipt
}

// settle sends the receipts of jobs and returns the outcome of each. It sends those again that
// failed for a reason that may pass, which is safe because the server recognizes a repeated request.
func (q *Queue) settle(ctx context.Context, verb string, jobs []*Job, send func(*endpoint, context.Context, []string) (settled, error)) []error {
	if q == nil { // The caller is a method of a Job literal.
		if jobs[0].Receipt != "" {
			return []error{invalidf(verb+" a queue", "the job has a receipt, but was not received from a Queue")}
		}
		return []error{nil}
	}
	op, outcomes := q.op(verb), make([]error, len(jobs))
	open := make([]int, len(jobs))
	for i := range open {
		open[i] = i
	}
	for len(open) > 0 {
		sent := open[:min(len(open), maxJobs)]
		receipts := make([]string, len(sent))
		for n, i := range sent {
			receipts[n] = jobs[i].Receipt
		}
		r, err := call(ctx, q.client, op, always, &receipts, func(e *endpoint, ctx context.Context, receipts *[]string) (*settled, error) {
			r, err := send(e, ctx, *receipts)
			return &r, err
		})
		for _, i := range sent {
			outcomes[i] = err
		}
		if open = open[len(sent):]; err != nil {
			continue
		}
		// A response has fewer refusals than receipts, so the loop ends.
		refusals := (*r).GetRefused()
		for _, refused := range refusals {
			i := sent[min(int(refused.GetIndex()), len(sent)-1)]
			e := ofDetail(op, refused.GetError(), nil)
			if outcomes[i] = e; e.Retryable && len(refusals) < len(sent) {
				open = append(open, i)
			}
		}
	}
	return outcomes
}

// clipReason makes any text a valid reason.
func clipReason(s string) string {
	s = strings.ToValidUTF8(s, "\uFFFD")
	return strings.ToValidUTF8(s[:min(len(s), maxReason)], "")
}
