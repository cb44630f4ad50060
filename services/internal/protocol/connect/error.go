package connect

import (
	"errors"
	"net/http"
	"slices"
	"strconv"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
)

// wireClass is how a class of failures appears on the wire.
type wireClass struct {
	code   connect.Code
	reason varvev1.Reason
}

var wireClasses = [api.NumClasses]wireClass{
	api.ClassInternal:        {connect.CodeInternal, varvev1.Reason_REASON_INTERNAL},
	api.ClassInvalid:         {connect.CodeInvalidArgument, varvev1.Reason_REASON_INVALID_ARGUMENT},
	api.ClassUnauthenticated: {connect.CodeUnauthenticated, varvev1.Reason_REASON_UNAUTHENTICATED},
	api.ClassDenied:          {connect.CodePermissionDenied, varvev1.Reason_REASON_PERMISSION_DENIED},
	api.ClassNotFound:        {connect.CodeNotFound, varvev1.Reason_REASON_NOT_FOUND},
	api.ClassDeleted:         {connect.CodeNotFound, varvev1.Reason_REASON_STREAM_DELETED},
	api.ClassExists:          {connect.CodeAlreadyExists, varvev1.Reason_REASON_ALREADY_EXISTS},
	api.ClassConflict:        {connect.CodeAborted, varvev1.Reason_REASON_CONFLICT},
	api.ClassOutOfRange:      {connect.CodeOutOfRange, varvev1.Reason_REASON_OFFSET_OUT_OF_RANGE},
	api.ClassRewound:         {connect.CodeFailedPrecondition, varvev1.Reason_REASON_REWOUND},
	api.ClassConditionFailed: {connect.CodeFailedPrecondition, varvev1.Reason_REASON_CONDITION_FAILED},
	api.ClassFenceToken:      {connect.CodeFailedPrecondition, varvev1.Reason_REASON_FENCE_TOKEN},
	api.ClassProducerFenced:  {connect.CodeFailedPrecondition, varvev1.Reason_REASON_PRODUCER_FENCED},
	api.ClassSequenceGap:     {connect.CodeFailedPrecondition, varvev1.Reason_REASON_SEQUENCE_GAP},
	api.ClassUnknownProducer: {connect.CodeFailedPrecondition, varvev1.Reason_REASON_UNKNOWN_PRODUCER},
	api.ClassFeatureLacking:  {connect.CodeFailedPrecondition, varvev1.Reason_REASON_INVALID_ARGUMENT},
	api.ClassIncompatible:    {connect.CodeFailedPrecondition, varvev1.Reason_REASON_UNAVAILABLE},
	api.ClassThrottled:       {connect.CodeResourceExhausted, varvev1.Reason_REASON_THROTTLED},
	api.ClassExhausted:       {connect.CodeResourceExhausted, varvev1.Reason_REASON_RESOURCE_EXHAUSTED},
	api.ClassNotLeader:       {connect.CodeUnavailable, varvev1.Reason_REASON_NOT_LEADER},
	api.ClassNoQuorum:        {connect.CodeUnavailable, varvev1.Reason_REASON_NO_QUORUM},
	api.ClassUnavailable:     {connect.CodeUnavailable, varvev1.Reason_REASON_UNAVAILABLE},
	api.ClassTimeout:         {connect.CodeDeadlineExceeded, varvev1.Reason_REASON_UNAVAILABLE},
	api.ClassCanceled:        {connect.CodeCanceled, varvev1.Reason_REASON_UNAVAILABLE},
	api.ClassStaleReceipt:    {connect.CodeFailedPrecondition, varvev1.Reason_REASON_STALE_RECEIPT},
	api.ClassCorrupt:         {connect.CodeDataLoss, varvev1.Reason_REASON_CORRUPT},
	api.ClassUnknownMember:   {connect.CodeFailedPrecondition, varvev1.Reason_REASON_UNKNOWN_MEMBER},
	api.ClassNotAssigned:     {connect.CodeFailedPrecondition, varvev1.Reason_REASON_NOT_ASSIGNED},
	api.ClassGroupInUse:      {connect.CodeFailedPrecondition, varvev1.Reason_REASON_GROUP_IN_USE},
	api.ClassKeyNotFound:     {connect.CodeNotFound, varvev1.Reason_REASON_KEY_NOT_FOUND},
	api.ClassKeyExists:       {connect.CodeAlreadyExists, varvev1.Reason_REASON_KEY_EXISTS},
	api.ClassVersionMismatch: {connect.CodeFailedPrecondition, varvev1.Reason_REASON_VERSION_MISMATCH},
	api.ClassNotCounter:      {connect.CodeFailedPrecondition, varvev1.Reason_REASON_NOT_A_COUNTER},
	api.ClassCounterOverflow: {connect.CodeOutOfRange, varvev1.Reason_REASON_COUNTER_OVERFLOW},
	api.ClassClosed:          {connect.CodeFailedPrecondition, varvev1.Reason_REASON_STREAM_CLOSED},
	api.ClassWriterRefused:   {connect.CodeFailedPrecondition, varvev1.Reason_REASON_WRITER_REFUSED},
	api.ClassUnconfirmed:     {connect.CodeFailedPrecondition, varvev1.Reason_REASON_CONFIRMATION_REQUIRED},
}

// errorWithResult is the error of a call that has taken effect. Its response is sent as a second detail.
type errorWithResult struct {
	error
	response proto.Message
}

func (e *errorWithResult) Unwrap() error { return e.error }

// wire turns an error into a Connect error with its detail.
func wire(err error) error {
	if err == nil {
		return nil
	}
	d, code := detail(err)
	out := connect.NewError(code, errors.New(d.Message))
	if more, err := connect.NewErrorDetail(d); err == nil {
		out.AddDetail(more)
	}
	if applied, ok := errors.AsType[*errorWithResult](err); ok {
		if more, err := connect.NewErrorDetail(applied.response); err == nil {
			out.AddDetail(more)
		}
	}
	setRetryAfter(out.Meta(), d)
	return out
}

// setRetryAfter tells plain HTTP clients how many seconds to wait, if the request was throttled.
func setRetryAfter(h http.Header, d *varvev1.ErrorDetail) {
	if wait := d.GetThrottled().GetRetryAfter().AsDuration(); wait > 0 {
		h.Set("Retry-After", strconv.FormatInt(int64((wait-1)/time.Second)+1, 10))
	}
}

// detail returns the detail and the code of an error.
func detail(err error) (*varvev1.ErrorDetail, connect.Code) {
	if transport, ok := errors.AsType[*connect.Error](err); ok {
		d := connectDetail(transport)
		if api.IsOutcomeUnknown(err) {
			d.Applied = varvev1.Applied_APPLIED_UNKNOWN
		}
		return d, transport.Code()
	}
	f := api.Classify(err)
	d := failureOut(f)
	if errors.Is(err, errPlaintext) {
		d.Cause = varvev1.Cause_CAUSE_TLS_REQUIRED
	}
	return d, wireClasses[f.Class].code
}

// connectDetail returns the detail that a Connect error has, or makes one for an error of the
// Connect library. Such an error arises before the operation runs, so nothing was applied.
func connectDetail(e *connect.Error) *varvev1.ErrorDetail {
	d := &varvev1.ErrorDetail{Message: api.Clip(e.Message()), Applied: varvev1.Applied_APPLIED_NO}
	for _, more := range e.Details() {
		if v, err := more.Value(); err == nil {
			if was, ok := v.(*varvev1.ErrorDetail); ok {
				proto.Merge(d, was)
				return d
			}
		}
	}
	switch e.Code() {
	case connect.CodeInvalidArgument, connect.CodeUnimplemented, connect.CodeResourceExhausted: // The last means that a message is too large.
		d.Reason = varvev1.Reason_REASON_INVALID_ARGUMENT
	case connect.CodeCanceled, connect.CodeDeadlineExceeded, connect.CodeUnavailable, connect.CodeUnknown: // The last means that the transport broke.
		d.Reason, d.Retryable = varvev1.Reason_REASON_UNAVAILABLE, true
	default:
		d.Reason, d.Applied = varvev1.Reason_REASON_INTERNAL, varvev1.Applied_APPLIED_UNKNOWN
	}
	return d
}

func failureOut(f api.Failure) *varvev1.ErrorDetail {
	d := &varvev1.ErrorDetail{Reason: wireClasses[f.Class].reason, Message: f.Message, Retryable: f.Retryable, Applied: varvev1.Applied_APPLIED_NO}
	d.Setting = f.Setting
	if errors.Is(f.Details, groupapi.ErrGroupsFull) {
		d.Cause = varvev1.Cause_CAUSE_GROUPS_FULL
	}
	if f.MayHaveApplied {
		d.Applied = varvev1.Applied_APPLIED_UNKNOWN
	}
	if f.Class == api.ClassThrottled {
		d.Figures = &varvev1.ErrorDetail_Throttled{Throttled: &varvev1.Throttled{RetryAfter: durationpb.New(f.RetryAfter)}}
	}
	if errors.Is(f.Details, transactionapi.ErrForgottenID) {
		d.Figures = &varvev1.ErrorDetail_ForgottenId{ForgottenId: &varvev1.ForgottenId{}}
	}
	switch e := f.Details.(type) {
	case *meta.NotLeader:
		d.Figures = &varvev1.ErrorDetail_NotLeader{NotLeader: &varvev1.NotLeader{Leader: string(e.Leader), Address: e.Address}}
	case *meta.OffsetOutOfRange:
		d.Figures = &varvev1.ErrorDetail_OffsetOutOfRange{OffsetOutOfRange: &varvev1.OffsetOutOfRange{
			Start: uint64(e.Start), End: uint64(e.End), Asked: uint64(e.Asked)}}
	case *meta.ConditionFailed:
		d.Figures = &varvev1.ErrorDetail_ConditionFailed{ConditionFailed: &varvev1.ConditionFailed{
			Expected: uint64(e.Expected), Actual: uint64(e.Actual)}}
	case *meta.SequenceGap:
		d.Figures = &varvev1.ErrorDetail_SequenceGap{SequenceGap: &varvev1.SequenceGap{
			ProducerId: e.Producer, Epoch: int32(e.ProducerEpoch), Got: e.Got, Want: e.Want}}
	case *meta.ProducerFenced:
		d.Figures = &varvev1.ErrorDetail_ProducerFenced{ProducerFenced: &varvev1.ProducerFenced{
			ProducerId: e.Producer, Epoch: int32(e.Epoch), Current: int32(e.Current)}}
	case *meta.NoQuorum:
		d.Figures = &varvev1.ErrorDetail_NoQuorum{NoQuorum: &varvev1.NoQuorum{Waiting: e.Waiting}}
	case *meta.StreamClosed:
		d.Figures = &varvev1.ErrorDetail_StreamClosed{StreamClosed: &varvev1.StreamClosed{Tail: uint64(e.Tail), Lineage: uint64(e.Lineage)}}
	case *meta.WriterRefused:
		d.Figures = &varvev1.ErrorDetail_WriterRefused{WriterRefused: &varvev1.WriterRefused{
			Rule: varvev1.WriterRule(e.Reason), Epoch: e.Epoch, Expected: e.Expected}}
	case *api.StreamDeleted:
		d.Figures = &varvev1.ErrorDetail_StreamDeleted{StreamDeleted: &varvev1.StreamDeleted{
			Stream: e.Stream.String(), Incarnation: uint64(e.Asked), Current: uint64(e.Current)}}
	case *api.Rewound:
		d.Figures = &varvev1.ErrorDetail_Rewound{Rewound: &varvev1.Rewound{Asked: uint64(e.Asked), Lineage: uint64(e.Current), Offset: (*uint64)(e.Cut)}}
	}
	return d
}

// failureIn decodes the error of another broker.
func failureIn(d *varvev1.ErrorDetail, code connect.Code) *api.Failure {
	f := &api.Failure{
		Class: api.ClassInternal, Message: d.GetMessage(), Retryable: d.GetRetryable(), Setting: d.GetSetting(),
		MayHaveApplied: d.GetApplied() != varvev1.Applied_APPLIED_NO, RetryAfter: d.GetThrottled().GetRetryAfter().AsDuration(),
	}
	if i := slices.Index(wireClasses[:], wireClass{code, d.GetReason()}); i >= 0 {
		f.Class = api.Class(i)
	} else if d.GetRetryable() {
		f.Class = api.ClassUnavailable
	}
	if e := d.GetNotLeader(); e != nil {
		f.Details = &meta.NotLeader{Leader: meta.BrokerID(e.GetLeader()), Address: e.GetAddress()}
	} else if e := d.GetOffsetOutOfRange(); e != nil {
		f.Details = &meta.OffsetOutOfRange{Start: meta.Offset(e.GetStart()), End: meta.Offset(e.GetEnd()), Asked: meta.Offset(e.GetAsked())}
	} else if e := d.GetConditionFailed(); e != nil {
		f.Details = &meta.ConditionFailed{Expected: meta.Offset(e.GetExpected()), Actual: meta.Offset(e.GetActual())}
	} else if e := d.GetSequenceGap(); e != nil {
		f.Details = &meta.SequenceGap{Producer: e.GetProducerId(), ProducerEpoch: int16(e.GetEpoch()), Got: e.GetGot(), Want: e.GetWant()}
	} else if e := d.GetProducerFenced(); e != nil {
		f.Details = &meta.ProducerFenced{Producer: e.GetProducerId(), Epoch: int16(e.GetEpoch()), Current: int16(e.GetCurrent())}
	} else if d.GetCause() == varvev1.Cause_CAUSE_GROUPS_FULL {
		f.Details = groupapi.ErrGroupsFull
	} else if d.GetForgottenId() != nil {
		f.Details = transactionapi.ErrForgottenID
	} else if e := d.GetNoQuorum(); e != nil {
		f.Details = &meta.NoQuorum{Waiting: e.GetWaiting()}
	} else if e := d.GetStreamClosed(); e != nil {
		f.Details = &meta.StreamClosed{Tail: meta.Offset(e.GetTail()), Lineage: meta.Lineage(e.GetLineage())}
	} else if e := d.GetWriterRefused(); e != nil {
		f.Details = &meta.WriterRefused{Reason: meta.WriterRule(e.GetRule()), Epoch: e.GetEpoch(), Expected: e.GetExpected()}
	} else if e := d.GetStreamDeleted(); e != nil {
		name, _ := meta.ParseStreamName(e.GetStream()) // The other broker has parsed it before.
		f.Details = &api.StreamDeleted{Stream: name, Asked: meta.Incarnation(e.GetIncarnation()), Current: meta.Incarnation(e.GetCurrent())}
	} else if e := d.GetRewound(); e != nil {
		f.Details = &api.Rewound{Asked: meta.Lineage(e.GetAsked()), Current: meta.Lineage(e.GetLineage()), Cut: (*meta.Offset)(e.Offset)}
	}
	return f
}
