package api

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/feature/group"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/feature/transaction"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
)

// Class is the kind of a failure. Each protocol maps every class to one of its own codes.
type Class uint8

// The classes.
const (
	ClassInternal        Class = iota // A defect in the server.
	ClassInvalid                      // The request breaks a rule.
	ClassUnauthenticated              // The caller is not known.
	ClassDenied                       // The caller lacks the right.
	ClassNotFound                     // The object does not exist.
	ClassDeleted                      // The stream's incarnation was deleted.
	ClassExists                       // The name is taken.
	ClassConflict                     // The object was changed concurrently.
	ClassOutOfRange                   // The offset is outside the shard.
	ClassRewound                      // The position is beyond the cut of an earlier lineage.
	ClassConditionFailed              // The expected offset did not match.
	ClassFenceToken                   // The fence token is missing or wrong.
	ClassProducerFenced               // A later epoch of the producer has written.
	ClassSequenceGap                  // The batch does not follow the producer's previous one.
	ClassUnknownProducer              // The shard does not remember the producer.
	ClassFeatureLacking               // A broker lacks the feature that the request needs.
	ClassIncompatible                 // Stored data has a format that this broker cannot use.
	ClassThrottled                    // The caller must slow down.
	ClassExhausted                    // A disk, quota or table is full.
	ClassNotLeader                    // Another broker leads the shard, or none does yet.
	ClassNoQuorum                     // Too few replicas are available.
	ClassUnavailable                  // The broker or something that it needs is not available.
	ClassTimeout                      // The caller's deadline passed.
	ClassCanceled                     // The caller canceled the request.
	ClassCorrupt                      // Stored data fails its checksum.
	ClassUnknownMember                // The member has left its consumer group or has expired.
	ClassNotAssigned                  // The member does not own the shard.
	ClassGroupInUse                   // The group's members, or its mode, rule out the request.
	ClassKeyNotFound                  // The table does not have the key.
	ClassKeyExists                    // The write required that the key is absent.
	ClassVersionMismatch              // The write required another version of the key.
	ClassNotCounter                   // The key's value is not a counter.
	ClassCounterOverflow              // The counter's sum is out of range.
	ClassStaleReceipt                 // The lease that a queue's receipt names has ended.
	ClassClosed                       // The shard is closed and takes no more records.
	ClassWriterRefused                // The append's writer or stream sequence does not follow.
	ClassUnconfirmed                  // The request would destroy data, and must be confirmed.

	// NumClasses is the length of a table that is indexed by class.
	NumClasses
)

// Failure is a classified error. [CallBroker] returns one for an error that the leader reported.
type Failure struct {
	Class   Class
	Message string // Valid UTF-8, for people.
	// Retryable reports whether the same request may succeed later. MayHaveApplied, not
	// Retryable, says whether sending it again is safe.
	Retryable bool
	// MayHaveApplied is false only if the request certainly had no effect.
	MayHaveApplied bool
	// RetryAfter is the least time to wait, for [ClassThrottled].
	RetryAfter time.Duration
	// Details holds the figures of the failure, if it has any. It is a *meta.NotLeader with the
	// leader and its address, or a *meta.OffsetOutOfRange, *meta.ConditionFailed,
	// *meta.SequenceGap, *meta.ProducerFenced, *meta.NoQuorum, *meta.StreamClosed,
	// *meta.WriterRefused, [*StreamDeleted], [*Rewound], [transaction.ErrForgotten] or [replica.ErrGroupsFull].
	Details error
	// Setting names the setting whose value was refused, for [ClassInvalid].
	Setting string
}

// Error returns the message.
func (f *Failure) Error() string { return f.Message }

// sentinels classifies the errors that carry no figures. The first match wins.
var sentinels = []struct {
	is        error
	class     Class
	retryable bool
}{
	{meta.ErrUnauthenticated, ClassUnauthenticated, false},
	{meta.ErrDenied, ClassDenied, false},
	{replica.ErrWrongMode, ClassGroupInUse, false},
	{queue.ErrStaleReceipt, ClassStaleReceipt, false},
	{meta.ErrUnconfirmed, ClassUnconfirmed, false},
	{meta.ErrDeleted, ClassDeleted, false},
	{meta.ErrNotFound, ClassNotFound, false},
	{meta.ErrExists, ClassExists, false},
	{meta.ErrFenced, ClassFenceToken, false},
	{meta.ErrProducerFence, ClassProducerFenced, false},
	{meta.ErrUnknownWriter, ClassUnknownProducer, false},
	{group.ErrUnknownMember, ClassUnknownMember, false},
	{group.ErrNotAssigned, ClassNotAssigned, false},
	{group.ErrInUse, ClassGroupInUse, false},
	{group.ErrMemberIDRequired, ClassUnknownMember, false},
	{group.ErrFenced, ClassUnknownMember, false},
	{group.ErrRebalancing, ClassNotAssigned, false},
	{group.ErrWrongGeneration, ClassNotAssigned, false},
	{group.ErrInconsistent, ClassGroupInUse, false},
	{group.ErrSessionTimeout, ClassInvalid, false},
	{group.ErrFull, ClassInvalid, false},
	{group.ErrNoGroup, ClassNotFound, false},
	{meta.ErrConflict, ClassConflict, true},
	{meta.ErrExhausted, ClassExhausted, true},
	{meta.ErrCorrupt, ClassCorrupt, false},
	{meta.ErrPoisoned, ClassUnavailable, true},
	{meta.ErrStranger, ClassNoQuorum, true},
	{meta.ErrFormatLevel, ClassIncompatible, true},
	{meta.ErrInvalid, ClassInvalid, false},
	{batch.ErrInvalid, ClassInvalid, false},
	{tiering.ErrUnreadable, ClassIncompatible, false},
	{meta.ErrUnknown, ClassUnavailable, true},
	{meta.ErrUnavailable, ClassUnavailable, true},
	{context.DeadlineExceeded, ClassTimeout, true},
	{context.Canceled, ClassCanceled, true},
}

// Classify describes a non-nil error of any operation. It does no I/O and takes no lock.
func Classify(err error) Failure {
	var f Failure
	if reported, ok := errors.AsType[*Failure](err); ok {
		f = *reported
	} else {
		if f, ok = classifyTyped(err); !ok {
			f = classifySentinel(err)
		}
		f.Message = Clip(err.Error())
		if e, ok := errors.AsType[*catalog.InvalidSetting](err); ok && f.Class == ClassInvalid {
			f.Setting = e.Name
		}
	}
	f.MayHaveApplied = f.MayHaveApplied || IsOutcomeUnknown(err)
	return f
}

func classifySentinel(err error) Failure {
	for _, s := range sentinels {
		if errors.Is(err, s.is) {
			// A context can end at any step of an operation.
			interrupted := s.class == ClassTimeout || s.class == ClassCanceled
			return Failure{Class: s.class, Retryable: s.retryable, MayHaveApplied: interrupted}
		}
	}
	return Failure{Class: ClassInternal, MayHaveApplied: true}
}

func classifyTyped(err error) (Failure, bool) {
	if e, ok := errors.AsType[*meta.NotLeader](err); ok {
		return Failure{Class: ClassNotLeader, Retryable: true, Details: e}, true
	}
	if _, ok := errors.AsType[*catalog.QuotaExceeded](err); ok {
		return Failure{Class: ClassExhausted}, true
	}
	if _, ok := errors.AsType[*catalog.Lacking](err); ok {
		return Failure{Class: ClassFeatureLacking}, true
	}
	if e, ok := errors.AsType[*meta.OffsetOutOfRange](err); ok {
		return Failure{Class: ClassOutOfRange, Details: e}, true
	}
	if e, ok := errors.AsType[*meta.ConditionFailed](err); ok {
		return Failure{Class: ClassConditionFailed, Details: e}, true
	}
	if e, ok := errors.AsType[*meta.SequenceGap](err); ok {
		if e.UnknownApplied || errors.Is(err, meta.ErrUnknownWriter) {
			return Failure{Class: ClassUnknownProducer, MayHaveApplied: true, Details: e}, true
		}
		return Failure{Class: ClassSequenceGap, Details: e}, true
	}
	if e, ok := errors.AsType[*meta.ProducerFenced](err); ok {
		return Failure{Class: ClassProducerFenced, Details: e}, true
	}
	if errors.Is(err, replica.ErrGroupsFull) {
		return Failure{Class: ClassExhausted, Retryable: true, Details: replica.ErrGroupsFull}, true
	}
	if errors.Is(err, transaction.ErrForgotten) {
		return Failure{Class: ClassProducerFenced, Details: transaction.ErrForgotten}, true
	}
	if e, ok := errors.AsType[*meta.StreamClosed](err); ok {
		return Failure{Class: ClassClosed, Details: e}, true
	}
	if e, ok := errors.AsType[*meta.WriterRefused](err); ok {
		return Failure{Class: ClassWriterRefused, Details: e}, true
	}
	if e, ok := errors.AsType[*meta.NoQuorum](err); ok {
		return Failure{Class: ClassNoQuorum, Retryable: true, Details: e}, true
	}
	if e, ok := errors.AsType[*meta.Throttled](err); ok {
		return Failure{Class: ClassThrottled, Retryable: true, RetryAfter: e.RetryAfter}, true
	}
	if e, ok := errors.AsType[*StreamDeleted](err); ok {
		return Failure{Class: ClassDeleted, Details: e}, true
	}
	if e, ok := errors.AsType[*Rewound](err); ok {
		return Failure{Class: ClassRewound, Details: e}, true
	}
	return Failure{}, false
}

// OutcomeUnknown marks an error as one after which the request, or a part of it, may have been
// applied. The error keeps its class and its message.
func OutcomeUnknown(err error) error { return outcomeUnknown{err} }

type outcomeUnknown struct{ error }

func (e outcomeUnknown) Unwrap() error { return e.error }

// IsOutcomeUnknown reports whether err is marked, by [OutcomeUnknown] or by a lower layer, as
// possibly applied. A protocol needs it only for the errors of its own transport, which it
// classifies itself.
func IsOutcomeUnknown(err error) bool {
	if proposal, ok := errors.AsType[*broker.Failure](err); ok && proposal.Unknown {
		return true
	}
	_, marked := errors.AsType[outcomeUnknown](err)
	return marked || errors.Is(err, meta.ErrUnknown) || errors.Is(err, meta.ErrUnknownWriter)
}

// DeletedAndNotApplied reports whether an operation met a deleted stream, and certainly had no effect.
func DeletedAndNotApplied(err error) bool {
	f := Classify(err)
	return f.Class == ClassDeleted && !f.MayHaveApplied
}

// IsGone reports whether an error says that a stream or a shard does not exist.
func IsGone(err error) bool {
	if err == nil {
		return false
	}
	class := Classify(err).Class
	return class == ClassNotFound || class == ClassDeleted
}

// RefusedByFollower reports whether a call had no effect because it did not reach the leader.
func RefusedByFollower(err error) bool {
	if err == nil {
		return false
	}
	f := Classify(err)
	return f.Class == ClassNotLeader && !f.MayHaveApplied
}
