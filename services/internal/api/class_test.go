package api_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/feature/group"
	"github.com/varve-io/varve/tiering"
)

func TestClassify(t *testing.T) {
	leader := &meta.NotLeader{Leader: "b", Address: "b:1"}
	covered := map[api.Class]bool{}
	for _, c := range []struct {
		err                         error
		class                       api.Class
		retryable, applied, figures bool
	}{
		{err: errors.New("unexpected"), class: api.ClassInternal, applied: true},
		{err: meta.ErrInvalid, class: api.ClassInvalid},
		{err: batch.ErrInvalid, class: api.ClassInvalid},
		{err: &api.Failure{Class: api.ClassStaleReceipt}, class: api.ClassStaleReceipt},
		{err: &api.Failure{Class: api.ClassClosed}, class: api.ClassClosed},
		{err: &api.Failure{Class: api.ClassWriterRefused}, class: api.ClassWriterRefused},
		{err: meta.ErrUnauthenticated, class: api.ClassUnauthenticated},
		{err: meta.ErrUnconfirmed, class: api.ClassUnconfirmed},
		{err: meta.ErrDenied, class: api.ClassDenied},
		{err: meta.ErrNotFound, class: api.ClassNotFound},
		{err: errors.Join(meta.ErrNotFound, meta.ErrDeleted), class: api.ClassDeleted},
		{err: &api.StreamDeleted{Asked: 1}, class: api.ClassDeleted, figures: true},
		{err: meta.ErrExists, class: api.ClassExists},
		{err: meta.ErrConflict, class: api.ClassConflict, retryable: true},
		{err: &meta.OffsetOutOfRange{}, class: api.ClassOutOfRange, figures: true},
		{err: &api.Rewound{}, class: api.ClassRewound, figures: true},
		{err: &meta.ConditionFailed{}, class: api.ClassConditionFailed, figures: true},
		{err: group.ErrUnknownMember, class: api.ClassUnknownMember},
		{err: group.ErrNotAssigned, class: api.ClassNotAssigned},
		{err: group.ErrInUse, class: api.ClassGroupInUse},
		{err: meta.ErrFenced, class: api.ClassFenceToken},
		{err: &meta.ProducerFenced{}, class: api.ClassProducerFenced, figures: true},
		{err: &meta.SequenceGap{}, class: api.ClassSequenceGap, figures: true},
		{err: &meta.SequenceGap{UnknownApplied: true}, class: api.ClassUnknownProducer, applied: true, figures: true},
		{err: meta.ErrUnknownWriter, class: api.ClassUnknownProducer, applied: true},
		{err: &catalog.Lacking{}, class: api.ClassFeatureLacking},
		{err: meta.ErrFormatLevel, class: api.ClassIncompatible, retryable: true},
		{err: tiering.ErrUnreadable, class: api.ClassIncompatible},
		{err: &meta.Throttled{}, class: api.ClassThrottled, retryable: true},
		{err: meta.ErrExhausted, class: api.ClassExhausted, retryable: true},
		{err: leader, class: api.ClassNotLeader, retryable: true, figures: true},
		{err: &broker.Failure{Err: leader}, class: api.ClassNotLeader, retryable: true, figures: true},
		{err: &broker.Failure{Err: leader, Unknown: true}, class: api.ClassNotLeader, retryable: true, applied: true, figures: true},
		{err: &meta.NoQuorum{}, class: api.ClassNoQuorum, retryable: true, figures: true},
		{err: meta.ErrStranger, class: api.ClassNoQuorum, retryable: true},
		{err: api.ErrStopping, class: api.ClassUnavailable, retryable: true},
		{err: api.OutcomeUnknown(api.ErrStopping), class: api.ClassUnavailable, retryable: true, applied: true},
		{err: meta.ErrPoisoned, class: api.ClassUnavailable, retryable: true},
		{err: meta.ErrUnknown, class: api.ClassUnavailable, retryable: true, applied: true},
		{err: context.DeadlineExceeded, class: api.ClassTimeout, retryable: true, applied: true},
		{err: context.Canceled, class: api.ClassCanceled, retryable: true, applied: true},
		{err: meta.ErrCorrupt, class: api.ClassCorrupt},
		{err: &api.Failure{Class: api.ClassKeyNotFound}, class: api.ClassKeyNotFound},
		{err: &api.Failure{Class: api.ClassKeyExists}, class: api.ClassKeyExists},
		{err: &api.Failure{Class: api.ClassVersionMismatch}, class: api.ClassVersionMismatch},
		{err: &api.Failure{Class: api.ClassNotCounter}, class: api.ClassNotCounter},
		{err: &api.Failure{Class: api.ClassCounterOverflow}, class: api.ClassCounterOverflow},
		{err: api.OutcomeUnknown(&api.Failure{Class: api.ClassConflict, Retryable: true}), class: api.ClassConflict, retryable: true, applied: true},
	} {
		covered[c.class] = true
		f := api.Classify(fmt.Errorf("wrapped: %w", c.err))
		if f.Class != c.class || f.Retryable != c.retryable || f.MayHaveApplied != c.applied || (f.Details != nil) != c.figures {
			t.Errorf("Classify(%T %v) = %+v, want %+v", c.err, c.err, f, c)
		}
	}
	if len(covered) != int(api.NumClasses) {
		t.Errorf("the table covers %d classes, want %d", len(covered), api.NumClasses)
	}
	if f := api.Classify(&meta.Throttled{RetryAfter: time.Second}); f.RetryAfter != time.Second {
		t.Errorf("RetryAfter = %v, want 1s", f.RetryAfter)
	}
	if f := api.Classify(meta.Invalidf("name %s", "\xff")); f.Message != "name \uFFFD" {
		t.Errorf("Message = %q, want valid UTF-8", f.Message)
	}
}
