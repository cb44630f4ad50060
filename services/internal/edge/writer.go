package edge

import (
	"context"
	"errors"
	"net/http"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
)

// writer is what an appending session is to the broker, however its batches come.
type writer struct {
	s   *streams
	via broker.Shortcut
	id  meta.ShardID
	ask broker.Append // what holds for every batch
	t   target
}

// openWriter opens a session, and returns its first answer.
func (s *streams) openWriter(ctx context.Context, header http.Header, open *varvev1.AppendSessionOpen) (*writer, *varvev1.AppendSessionResponse, error) {
	w, opened, err := s.openWriterOnce(ctx, header, open)
	if s.outdated(open.Incarnation, err) {
		return s.openWriterOnce(ctx, header, open)
	}
	return w, opened, err
}

func (s *streams) openWriterOnce(ctx context.Context, header http.Header, open *varvev1.AppendSessionOpen) (*writer, *varvev1.AppendSessionResponse, error) {
	level, err := ack(open.GetAck())
	if err != nil {
		return nil, nil, err
	}
	t, err := s.find(ctx, header, VerbAppend, open.GetStream(), open.Incarnation)
	if err != nil {
		return nil, nil, err
	}
	id, err := t.shard(open.GetShard())
	if err != nil {
		return nil, nil, err
	}
	lineage, err := s.broker.Lead(ctx, id)
	if err != nil {
		return nil, nil, t.explain(err)
	}
	w := &writer{s: s, t: t, id: id, ask: broker.Append{Level: level, FenceToken: open.FenceToken, Patience: s.throttle, Pool: &s.batches}}
	if wait := open.GetMaxWait().AsDuration(); wait > 0 && wait < s.opts.Throttle {
		w.ask.Patience = func(ctx context.Context) (context.Context, context.CancelFunc) { return context.WithTimeout(ctx, wait) }
	}
	return w, &varvev1.AppendSessionResponse{Answer: &varvev1.AppendSessionResponse_Opened{Opened: &varvev1.AppendSessionOpened{
		Incarnation: uint64(t.Incarnation), Lineage: uint64(lineage), Shards: t.Shards, MaxInFlight: MaxInFlight,
	}}}, nil
}

// slot is one batch of a session that waits for its answer. Once that has left, it serves
// another.
type slot struct {
	fill   func(broker.Result, error) // is called once for each; does not block
	result broker.Result
	err    error
}

// reply is the memory of one answer after the other.
type reply struct {
	message varvev1.AppendSessionResponse
	answer  varvev1.AppendSessionResponse_Result
	result  varvev1.AppendResponse
	at      timestamppb.Timestamp
	encoded []byte
}

// answer is what the client is told of a slot that was filled.
func (w *writer) answer(sl *slot, in *reply) *varvev1.AppendSessionResponse {
	in.message.Answer = &in.answer
	switch {
	case sl.err != nil:
		d, _ := detail(w.t.explain(sl.err))
		in.message.Answer = &varvev1.AppendSessionResponse_Error{Error: d}
	case w.ask.Level == replica.None:
		in.answer.Result = hint(w.id, broker.Ends{Tail: sl.result.Tail, Lineage: sl.result.Lineage})
	default:
		in.answer.Result, in.result.AppendTime = &in.result, &in.at
		fillResponse(&in.result, w.id, sl.result)
	}
	return &in.message
}

// hand gives one batch to the broker; the slot is filled now or later. Where it would have
// to wait and may not, it does nothing and reports false.
func (w *writer) hand(ctx context.Context, data []byte, expected *meta.Offset, sl *slot, wait bool) bool {
	a := w.ask
	a.ExpectedOffset, a.NoWait, a.Via = expected, !wait, &w.via
	var err error
	switch a.Batch, err = w.s.checked(data, &w.t); {
	case err != nil:
	case a.Level == replica.None:
		err = w.hint(ctx, a, sl)
	default:
		err = w.s.broker.Append(ctx, w.id, a, sl.fill)
	}
	if errors.Is(err, broker.ErrWouldWait) {
		return false
	}
	if err != nil {
		sl.fill(broker.Result{}, err)
	}
	return true
}

// hint appends a batch that is answered at once, unless it was refused.
func (w *writer) hint(ctx context.Context, a broker.Append, sl *slot) error {
	refused := make(chan error, 1)
	err := w.s.broker.Append(ctx, w.id, a, func(_ broker.Result, err error) { refused <- err })
	select {
	case err = <-refused:
	default:
	}
	if err == nil {
		e := w.s.broker.KnownEnds(w.id)
		sl.fill(broker.Result{Tail: e.Tail, Lineage: e.Lineage}, nil)
	}
	return err
}
