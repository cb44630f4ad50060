package recordapi

import (
	"context"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

// CloseStreamRequest closes every shard of a stream.
type CloseStreamRequest struct {
	Stream     api.StreamRef
	FenceToken *string // As in an append.
}

// CloseStream closes the shards of a stream one after the other, and then records that in the
// catalog. After an error some shards may be closed. The call can be repeated.
func (s Records) CloseStream(ctx context.Context, by api.Caller, r CloseStreamRequest) (_ api.Stream, err error) {
	defer s.core.Complete(ctx, &err)
	n, want, err := s.core.AuthorizeStream(ctx, by, access.Append, r.Stream)
	if err != nil {
		return api.Stream{}, err
	}
	s.broker.Streams().Forget(n)
	t, err := s.core.Resolve(ctx, by, access.Describe, n, want)
	if err != nil {
		return api.Stream{}, err
	}
	row := t.StreamRow
	for shard := uint32(0); ; {
		for ; shard < row.Shards; shard++ {
			_, err := s.Append(ctx, by, AppendRequest{Stream: t.Ref(), Shard: new(shard), FenceToken: r.FenceToken, Close: true})
			if err != nil && shard > 0 {
				err = api.OutcomeUnknown(err)
			}
			if err != nil {
				return api.Stream{}, err
			}
		}
		if row, err = s.catalog.Streams().NoteClosed(ctx, row); err != nil {
			return api.Stream{}, api.OutcomeUnknown(t.Explain(err))
		}
		if row.Config.Closed { // Otherwise the stream has gained shards meanwhile.
			st, err := s.broker.Streams().Load(ctx, n)
			s.core.SaveShards(ctx, s.core.ServedShards(ctx, row)...)
			s.core.Save(ctx, &err, nil)
			return st, t.Explain(err)
		}
	}
}

// authorizeClose guards the close of a shard, which permanently ends the appends of all writers. The protocol of streams
// over HTTP makes it a part of an append, so the streams that it has created need no further right.
func (s Records) authorizeClose(ctx context.Context, by api.Caller, t *api.Stream) error {
	if strings.HasPrefix(t.Request, api.HTTPRequestPrefix) {
		return nil
	}
	return s.core.Authorize(ctx, by, access.Action{Verb: access.Manage, Namespace: t.Name.Namespace, Stream: t.Name.Name})
}

// noteClosed records in the catalog that an append has closed a stream's only shard. The append
// has succeeded in any case, so a failure is only logged.
func (s Records) noteClosed(ctx context.Context, t *api.Stream) {
	if t.Shards > 1 || t.Config.Closed {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), api.CompleteTimeout)
	defer cancel()
	_, err := s.catalog.Streams().NoteClosed(ctx, t.StreamRow)
	if err == nil {
		_, err = s.broker.Streams().Load(ctx, t.Name) // The shard's next manifest gets the new row.
	}
	if err != nil {
		s.core.Logger.Info("a stream is closed, but its row does not say so; close it again to correct that", "stream", t.Name.String(), "error", err)
	}
}

// noteOf returns the part of a request that is stored beside its records, or nil if there is none.
func (s Records) noteOf(r *AppendRequest) (*entry.NotePayload, error) {
	if r.Writer == nil && r.StreamSeq == "" && !r.Close {
		return nil, nil
	}
	note := &entry.NotePayload{Close: r.Close, StreamSeq: r.StreamSeq}
	switch w := r.Writer; {
	case r.Ack == AckNone || r.Ack == AckLeader:
		return nil, meta.Invalidf("closing, a writer and a stream sequence need the acknowledgement level quorum or archive")
	case len(r.StreamSeq) > entry.MaxStreamSeq:
		return nil, meta.Invalidf("the stream sequence has %d bytes: the maximum is %d", len(r.StreamSeq), entry.MaxStreamSeq)
	case w != nil && w.ID == "":
		return nil, meta.Invalidf("the writer's id is empty: choose any name that identifies the producer")
	case w != nil:
		note.Writer = entry.Writer{ID: entry.NewWriterID(w.ID), Epoch: w.Epoch, Seq: w.Seq}
		note.KeepDisplaced = s.catalog.Enabled(catalog.FeatureSafeDefaults)
	}
	return note, nil
}

// onlyCloses reports whether the request closes a shard without appending to it.
func (r *AppendRequest) onlyCloses() bool { return r.Close && len(r.Batch) == 0 && len(r.Records) == 0 }
