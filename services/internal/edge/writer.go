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
	t   target
	id  meta.ShardID
	ask broker.Append // what holds for every batch
}

// openWriter opens a session, and returns its first answer.
func (s *streams) openWriter(ctx context.Context, header http.Header, open *varvev1.AppendSessionOpen) (*writer, *varvev1.AppendSessionResponse, error) {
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
	w := &writer{s: s, t: t, id: id, ask: broker.Append{Level: level, FenceToken: open.FenceToken, Patience: s.throttle}}
	return w, &varvev1.AppendSessionResponse{Answer: &varvev1.AppendSessionResponse_Opened{Opened: &varvev1.AppendSessionOpened{
		Incarnation: uint64(t.Incarnation), Lineage: uint64(lineage), Shards: t.Shards, MaxInFlight: MaxInFlight,
	}}}, nil
}

// slot is one batch of a session that waits for its answer. Once that has left, it serves
// another.
type slot struct {
	give  func(*varvev1.AppendSessionResponse) // is called once for each; must not block
	done  func(broker.Result, error)           // has it called
	batch []byte
}

func (w *writer) newSlot(give func(*varvev1.AppendSessionResponse)) *slot {
	result, at := &varvev1.AppendResponse{}, &timestamppb.Timestamp{}
	answer := &varvev1.AppendSessionResponse{Answer: &varvev1.AppendSessionResponse_Result{Result: result}}
	sl := &slot{give: give}
	sl.done = func(r broker.Result, err error) {
		if err != nil {
			sl.fail(w.t.explain(err))
			return
		}
		if r.Settled {
			w.s.batches.Put(sl.batch)
		}
		sl.batch, result.AppendTime = nil, at
		fillResponse(result, w.id, r)
		give(answer)
	}
	return sl
}

func (sl *slot) fail(err error) {
	sl.batch = nil
	d, _ := detail(err)
	sl.give(&varvev1.AppendSessionResponse{Answer: &varvev1.AppendSessionResponse_Error{Error: d}})
}

// hand gives one batch to the broker; the slot is filled now or later. Where it would have
// to wait and may not, it does nothing and reports false.
func (w *writer) hand(ctx context.Context, data []byte, expected *meta.Offset, sl *slot, wait bool) bool {
	a := w.ask
	a.ExpectedOffset, a.NoWait = expected, !wait
	var err error
	switch a.Batch, err = w.s.checked(data, w.t); {
	case err != nil:
	case a.Level == replica.None:
		err = w.hint(ctx, a, sl)
	default:
		sl.batch = a.Batch
		err = w.s.broker.Append(ctx, w.id, a, sl.done)
	}
	if errors.Is(err, broker.ErrWouldWait) {
		return false
	}
	if err != nil {
		sl.fail(w.t.explain(err))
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
		sl.give(&varvev1.AppendSessionResponse{Answer: &varvev1.AppendSessionResponse_Result{Result: hint(w.id)}})
	}
	return err
}
