package queueapi

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/security/access"
)

// Queues holds the operations on work queues and their dead letters.
type Queues struct{ *state }

// The types of package queue that protocols need.
type (
	QueueSettings = queue.Settings    // The settings of a queue.
	QueueShard    = queue.ShardStatus // The state of a queue in one shard.
	QueueRecord   = queue.Record      // A record with its place in the stream.
	QueueAction   = queue.Action      // What a worker does with a leased record.
	QueueSwitch   = queue.Switch      // A setting that is on or off.
	QueueStreak   = queue.Streak      // The newest results of a queue.
	Delivery      = queue.Delivery    // A leased record.
	DeadLetter    = queue.Letter      // A record that was rejected or has no attempts left.
)

// The actions on a leased record.
const (
	QueueAck      = queue.Ack
	QueueNack     = queue.Nack
	QueueExtend   = queue.Extend
	QueueReject   = queue.Reject
	QueueRelease  = queue.Release
	QueuePostpone = queue.Postpone
)

// The special values of [QueueSettings].
const (
	QueueOn   = queue.On
	QueueOff  = queue.Off
	QueueNone = queue.None
	NoFilter  = queue.NoFilter
)

// ParseReceipt reads the receipt of a [Delivery] from a queue.
func ParseReceipt(text string, stream meta.StreamName, group string) (queue.Receipt, error) {
	return queue.ParseReceipt(text, stream, group)
}

// QueueRef names a queue in a request.
type QueueRef struct {
	Stream api.StreamRef
	Group  string
}

// onQueue authorizes a request and runs an operation on its queue. If the name of a deleted stream
// has passed to another one and the operation changed nothing, it runs again on that stream.
func (s Queues) onQueue(ctx context.Context, by api.Caller, r QueueRef, validate func() error, run func(queue.Ref) error) (err error) {
	defer s.core.Complete(ctx, &err)
	name, want, err := s.core.AuthorizeStream(ctx, by, access.Consume, r.Stream)
	if err != nil {
		return err
	}
	if err := s.core.AuthorizeQueue(ctx, by, name, r.Group); err != nil {
		return err
	}
	if err := cmp.Or(validate(), meta.ValidateGroup(r.Group)); err != nil {
		return err
	}
	for first := true; ; first = false {
		t, err := s.core.Resolve(ctx, by, access.Consume, name, want)
		if err != nil {
			return err
		}
		stop := s.core.KeepInUse(ctx, by, &t) // A receive may wait for longer than the TTL.
		err = t.Explain(run(queue.Ref{Stream: t.Name, Incarnation: t.Incarnation, Shards: t.Shards, Group: r.Group}))
		stop()
		if err == nil || !first || api.IsOutcomeUnknown(err) || !s.core.ForgetDeleted(r.Stream, err) {
			return err
		}
	}
}

// noteQueue puts a change of a queue into the audit log.
func noteQueue(ctx context.Context, q queue.Ref) {
	access.Changes(ctx, q.Stream.String())
	access.Note(ctx, "queue", q.Group)
}

func nothingToValidate() error { return nil }

// ReceiveRequest leases records of a queue.
type ReceiveRequest struct {
	QueueRef
	MaxRecords uint32 // The default is 1.
	Wait       time.Duration
	Worker     string // The default is the caller's network address.
	MustExist  bool   // Fail instead of creating the queue.
}

// Received is the result of [Queues.Receive].
type Received struct {
	Stream      meta.StreamName
	Incarnation meta.Incarnation
	Deliveries  []Delivery
}

// Receive leases records from any shard, and creates the queue if it does not exist.
func (s Queues) Receive(ctx context.Context, by api.Caller, r ReceiveRequest) (out Received, err error) {
	validate := func() error {
		if r.Wait < 0 || r.Wait > queue.MaxWait {
			return meta.Invalidf("a wait of %s is out of range: use 0 to %s", r.Wait, queue.MaxWait)
		}
		return cmp.Or(validateCount("records", int(r.MaxRecords)), validateWorker(r.Worker))
	}
	if d, ok := ctx.Deadline(); ok && r.Wait <= queue.MaxWait { // The caller gets an empty response, not a timeout.
		r.Wait = min(r.Wait, max(time.Until(d)*9/10, 0))
	}
	err = s.onQueue(ctx, by, r.QueueRef, validate, func(q queue.Ref) (err error) {
		if err := s.core.AdmitOut(ctx, by, q.Stream.Namespace); err != nil {
			return err
		}
		out = Received{Stream: q.Stream, Incarnation: q.Incarnation}
		out.Deliveries, err = s.tracker.receive(q, workerName(by, r.Worker), func() ([]Delivery, error) {
			jobs, err := s.receive(ctx, q, int(max(r.MaxRecords, 1)), r.Wait, r.MustExist)
			if failure := s.identify(ctx, q, jobs); failure != nil {
				return nil, failure
			}
			return jobs, err
		})
		s.chargeDeliveries(q, out.Deliveries)
		return err
	})
	return out, err
}

func (c *state) chargeDeliveries(q queue.Ref, deliveries []Delivery) {
	bytes := 0
	for i := range deliveries {
		bytes += deliveries[i].Bytes()
	}
	c.core.ChargeOut(q.Stream.Namespace, bytes)
}

func validateCount(of string, n int) error {
	if n > queue.MaxRecords {
		return meta.Invalidf("%d %s are too many for one request: the maximum is %d", n, of, queue.MaxRecords)
	}
	return nil
}

// SettleRequest applies an action to leased records.
type SettleRequest struct {
	QueueRef
	Action     QueueAction
	Receipts   []string
	Duration   time.Duration // The delay of QueueNack or QueuePostpone, or the lease of QueueExtend.
	Reason     string
	UseBackoff QueueSwitch // See [queue.Settlement].
	Worker     string      // For QueueExtend, as in [ReceiveRequest].
}

func validateSettlement(action QueueAction, d time.Duration, reason string) error {
	switch {
	case action < QueueAck || action > QueuePostpone:
		return meta.Invalidf("action %d is not valid for a receipt", action)
	case len(reason) > queue.MaxReason || !utf8.ValidString(reason):
		return meta.Invalidf("the reason has %d bytes: use at most %d bytes of UTF-8", len(reason), queue.MaxReason)
	case action == QueueExtend:
		return QueueSettings{Lease: d}.Validate()
	case action != QueueNack && action != QueuePostpone && d != 0:
		return meta.Invalidf("only a failed attempt or a postponed job can have a delay")
	case d < 0 || d > queue.MaxDelay:
		return meta.Invalidf("a delay of %s is out of range: use 0 to %s", d, queue.MaxDelay)
	}
	return nil
}

// Settle acknowledges, fails, extends, rejects, releases or postpones leased records. It returns the outcome
// of each receipt. If all of them failed, it returns an error instead. A malformed receipt fails
// the whole request before anything is changed.
func (s Queues) Settle(ctx context.Context, by api.Caller, r SettleRequest) (outcomes []error, err error) {
	by = by.Unthrottled() // A throttled worker would lose its leases and repeat the work.
	validate := func() error {
		if len(r.Receipts) == 0 {
			return meta.Invalidf("the request has no receipts: pass the receipt of each delivery")
		}
		return cmp.Or(validateCount("receipts", len(r.Receipts)), validateSettlement(r.Action, r.Duration, r.Reason), validateWorker(r.Worker))
	}
	err = s.onQueue(ctx, by, r.QueueRef, validate, func(q queue.Ref) (err error) {
		how := queue.Settlement{Action: r.Action, Duration: r.Duration, Reason: r.Reason, UseBackoff: r.UseBackoff}
		how.Receipts = make([]queue.Receipt, len(r.Receipts))
		for i, text := range r.Receipts {
			if how.Receipts[i], err = queue.ParseReceipt(text, q.Stream, q.Group); err != nil {
				return err
			}
			if how.Receipts[i].Incarnation > q.Incarnation { // This broker has the name's previous stream in its cache.
				return meta.Errorf(meta.ErrDeleted, "stream %s: incarnation %d was deleted", q.Stream, q.Incarnation)
			}
		}
		if outcomes = s.queues.Settle(ctx, q, how); slices.Contains(outcomes, nil) {
			s.tracker.settled(q, workerName(by, r.Worker), &how, outcomes)
			return nil
		}
		// An error after which a retry may help matters more than a stale receipt.
		i := slices.IndexFunc(outcomes, func(err error) bool { return !errors.Is(err, queue.ErrStaleReceipt) })
		if slices.ContainsFunc(outcomes, api.IsOutcomeUnknown) {
			return api.OutcomeUnknown(outcomes[i])
		}
		return outcomes[max(i, 0)]
	})
	return outcomes, err
}

// ConfigureQueueRequest creates a queue or changes its settings.
type ConfigureQueueRequest struct {
	QueueRef
	Settings QueueSettings
	Mode     ConfigureMode
	Confirm  bool // See [queue.Service.RefuseLossyChange].
}

// ConfigureMode says what [Queues.Configure] does to a queue that exists.
type ConfigureMode int32

// The modes. The numbers are those of the API.
const (
	ConfigureChange ConfigureMode = iota // It changes the settings that are not zero.
	ConfigureEnsure                      // It fails with a [queue.SettingsDiffer] if one of those differs.
	ConfigureCreate                      // It fails.
)

func (r *ConfigureQueueRequest) validate() error {
	if r.Mode < ConfigureChange || r.Mode > ConfigureCreate {
		return meta.Invalidf("mode %d is not known to this broker: upgrade it", r.Mode)
	}
	return r.Settings.Validate()
}

// Configure creates a queue or treats it as the request's mode says, and returns all settings.
func (s Queues) Configure(ctx context.Context, by api.Caller, r ConfigureQueueRequest) (out QueueSettings, err error) {
	r.Settings.PausedByUndelete = false
	err = s.onQueue(ctx, by, r.QueueRef, r.validate, func(q queue.Ref) (err error) {
		if err := s.checkFilter(ctx, q, r.Settings); err != nil {
			return err
		}
		if err := s.checkExpireJobs(ctx, r.Settings); err != nil {
			return err
		}
		if r.Mode != ConfigureChange {
			out, err = s.ensure(ctx, q, r.Settings, r.Mode == ConfigureCreate)
			return err
		}
		if r.Settings.Paused == QueueOff {
			if err := s.authorizeResume(ctx, by, q); err != nil {
				return err
			}
		}
		rights, err := s.core.Authority.GroupRights(ctx, by.Principal, q.Stream.Namespace)
		if err != nil {
			return err
		}
		if !rights.Owns(q.Stream.Name, q.Group) {
			out, err = s.configureAsConsumer(ctx, by, q, r.Settings)
			return err
		}
		if !r.Confirm {
			if err := s.queues.RefuseLossyChange(ctx, q, r.Settings); err != nil {
				return err
			}
		}
		var before QueueSettings
		before, out, err = s.queues.Configure(ctx, q, r.Settings)
		if before != out { // A program may repeat its settings whenever it starts.
			noteQueue(ctx, q)
			access.NoteSettings(ctx, before, out)
			s.saveQueue(ctx, q, true)
		}
		if err == nil {
			err = s.resumePush(ctx, q, r.Settings.Paused, &out)
		}
		return err
	})
	return out, err
}

// ensure is [queue.Service.Ensure] that also audits and archives a new queue.
func (s Queues) ensure(ctx context.Context, q queue.Ref, settings QueueSettings, mustBeNew bool) (QueueSettings, error) {
	held, isNew, err := s.queues.Ensure(ctx, q, settings, mustBeNew)
	if isNew {
		noteQueue(ctx, q)
		access.NoteSettings(ctx, QueueSettings{}, held)
		s.saveQueue(ctx, q, true)
	}
	return held, err
}

// checkFilter refuses a valid filter that cannot work on the queue's stream.
func (s Queues) checkFilter(ctx context.Context, q queue.Ref, settings QueueSettings) error {
	if !settings.HasFilter() {
		return nil
	}
	st, err := s.broker.Streams().GetHeld(ctx, q.Stream, q.Incarnation)
	if err != nil {
		return err
	}
	if st.Config.Feed.OmitValues {
		return queue.ValidateFilterOnBareCopies(settings.Filter)
	}
	return nil
}

// Describe returns a queue's settings, progress and activity. It wakes no shard and renews no TTL.
func (s Queues) Describe(ctx context.Context, by api.Caller, r QueueRef) (out QueueDescription, err error) {
	by = by.AsLookup()
	err = s.onQueue(ctx, by, r, nothingToValidate, func(q queue.Ref) (err error) {
		if out.Description, err = s.queues.Inspect(ctx, q); err == nil {
			out.Activity = s.activity(ctx, q, &out.Description)
			out.Holds = s.holdsOf(ctx, q)
		}
		out.OutageGrace = out.Settings.Grace()
		return err
	})
	return out, err
}

// Delete deletes a queue and its dead letters, and fails until the bucket has recorded that.
func (s Queues) Delete(ctx context.Context, by api.Caller, r QueueRef) error {
	by = by.Unthrottled()
	return s.onQueue(ctx, by, r, nothingToValidate, func(q queue.Ref) error {
		noteQueue(ctx, q)
		if err := Service(s).AuthorizeQueueDelete(ctx, by, q); err != nil {
			return err
		}
		err := s.queues.Delete(ctx, q)
		if !isDoneOrAbsent(err) {
			return err
		}
		return cmp.Or(Service(s).AwaitQueueDelete(ctx, q), err)
	})
}

// DeadLettersRequest asks for a page of dead letters.
type DeadLettersRequest struct {
	QueueRef
	From  meta.Offset
	Limit uint32 // The default is 100.
}

// DeadLetters is a page of dead letters.
type DeadLetters struct {
	Incarnation meta.Incarnation
	Letters     []DeadLetter
	Next        *meta.Offset // Nil after the last page.
}

// ListDeadLetters returns dead letters with their records, oldest first.
func (s Queues) ListDeadLetters(ctx context.Context, by api.Caller, r DeadLettersRequest) (out DeadLetters, err error) {
	validate := func() error { return validateCount("dead letters", int(r.Limit)) }
	err = s.onQueue(ctx, by, r.QueueRef, validate, func(q queue.Ref) (err error) {
		if err := s.core.AdmitOut(ctx, by, q.Stream.Namespace); err != nil {
			return err
		}
		reserved, err := budget.Reserve(ctx, budget.Remote, queue.ResponseMemory)
		if err != nil {
			return err
		}
		out.Incarnation = q.Incarnation
		out.Letters, out.Next, err = s.queues.Letters(ctx, q, r.From, int(cmp.Or(r.Limit, 100)))
		bytes := 0
		for i := range out.Letters {
			bytes += out.Letters[i].Bytes()
		}
		s.core.ChargeOut(q.Stream.Namespace, bytes)
		reserved.Keep(budget.Copies * int64(bytes))
		return err
	})
	return out, err
}

// ResolveRequest redrives or discards dead letters. It sets either IDs or All.
type ResolveRequest struct {
	QueueRef
	Discard bool
	IDs     []meta.Offset
	All     bool
}

// ResolveDeadLetters redrives or discards dead letters, and returns their number. A discard fails until the
// bucket has recorded it.
func (s Queues) ResolveDeadLetters(ctx context.Context, by api.Caller, r ResolveRequest) (count uint64, err error) {
	validate := func() error {
		if r.All == (len(r.IDs) > 0) {
			return meta.Invalidf("select the dead letters either by their ids or with all")
		}
		return validateCount("dead letters", len(r.IDs))
	}
	resolution := queue.Redrive
	if r.Discard {
		by = by.Unthrottled()
		resolution = queue.Discard
	}
	err = s.onQueue(ctx, by, r.QueueRef, validate, func(q queue.Ref) (err error) {
		noteQueue(ctx, q)
		if err := s.core.AuthorizeGroupOwner(ctx, by, q.Stream, q.Group); err != nil {
			return err
		}
		count, err = s.queues.Resolve(ctx, q, resolution, r.IDs)
		access.Note(ctx, "dead_letters", count)
		if r.Discard && isDoneOrAbsent(err) {
			return cmp.Or(s.awaitDiscard(ctx, q), err)
		}
		if count > 0 {
			s.saveQueue(ctx, q, false)
		}
		return err
	})
	return count, err
}

// saveQueue archives a queue's internal stream and, with source, the shards that it reads.
func (c *state) saveQueue(ctx context.Context, q queue.Ref, source bool) {
	ctx, cancel := journal.WithSaveTimeout(ctx)
	defer cancel()
	var ids []meta.ShardID
	if row, err := c.catalog.Stream(ctx, meta.DeadLetterStream(q.Stream, q.Incarnation, q.Group)); err == nil {
		ids = c.core.ServedShards(ctx, row)
	}
	if source {
		ids = append(ids, c.core.ServedShards(ctx, catalog.StreamRow{Name: q.Stream, Incarnation: q.Incarnation, Shards: q.Shards})...)
	}
	c.queues.Archive(ctx, q, ids...)
}
