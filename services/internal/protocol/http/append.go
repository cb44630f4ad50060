package http

import (
	"net/http"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/security/access"
)

// append answers POST.
func (x *exchange) append() error {
	body, err := x.readBody()
	if err != nil {
		return err
	}
	a, err := parseAppendHeaders(x.r.Header)
	switch {
	case err != nil:
		return err
	case len(body) == 0 && !a.close:
		return invalid("the body is empty: send data, or the header %s: true to close the stream", headerClosed)
	case len(body) > 0 && a.contentType == "":
		return invalid("the header Content-Type is missing: send the stream's content type")
	case a.expected != nil:
		x.incarnation = &a.expected.incarnation
	}
	lookup := streamapi.LookupRequest{Verb: access.Append}
	if contentType := a.contentType; len(body) > 0 {
		lookup.Create = func() (string, error) { // A request that will be refused must not create the stream.
			if err := checkContentType(contentType); err != nil {
				return "", err
			}
			_, err := x.recordsToAppend(contentType, body, nil)
			return contentType, err
		}
	}
	return x.withStream(lookup, func(st *api.Stream) error { return x.appendTo(st, &a, body) })
}

func (x *exchange) appendTo(st *api.Stream, a *appendHeaders, body []byte) error {
	r, err := x.appendRequest(st, a, body)
	if err != nil {
		return err
	}
	// end has the fields of a position that a refusal does not carry.
	end := position{incarnation: st.Incarnation, shard: *r.Shard}
	if e := a.expected; e != nil {
		if end.lineage, err = x.checkExpected(&r, e); err != nil {
			return err
		}
		r.ExpectedOffset = &e.offset
	}
	result, err := x.store(st, r)
	if err != nil {
		x.explainRefusedAppend(err, end, a.writer)
		return err
	}
	x.setEnd(endOf(result), result.Closed)
	status := http.StatusNoContent
	if a.writer != nil {
		setNumber(x.w.Header(), headerProducerEpoch, a.writer.Epoch)
		setNumber(x.w.Header(), headerProducerSeq, result.WriterSeq)
		if len(r.Records) > 0 && !result.Duplicate {
			status = http.StatusOK
		}
	}
	x.w.WriteHeader(status)
	return nil
}

// checkExpected checks that an expected position belongs to the request's shard, and returns the shard's lineage.
func (x *exchange) checkExpected(r *recordapi.AppendRequest, e *position) (meta.Lineage, error) {
	if err := e.checkShard(*r.Shard); err != nil {
		return 0, err
	}
	ref := api.ShardRef{Stream: r.Stream, Shard: e.shard}
	return x.server.api.Records.CheckLineage(x.ctx, x.caller, ref, e.lineage, e.offset)
}

// appendRequest checks a request against its stream.
func (x *exchange) appendRequest(st *api.Stream, a *appendHeaders, body []byte) (r recordapi.AppendRequest, err error) {
	r = recordapi.AppendRequest{
		Stream: api.StreamRef{Name: x.name, Incarnation: &st.Incarnation},
		Ack:    a.ack, FenceToken: a.fenceToken, Writer: a.writer, StreamSeq: a.streamSeq, Close: a.close,
	}
	shard, err := x.shard(st.Shards)
	if err != nil && a.key != nil { // The key chooses the shard, as it does in the SDK.
		shard, err = batch.ShardOf(a.key, int(st.Shards)), nil
	}
	if r.Shard = &shard; err != nil || len(body) == 0 {
		return r, err
	}
	if want := st.Config.ContentType; want != "" && want != a.contentType && mediaType(want) != mediaType(a.contentType) {
		return r, x.wrongContentType(st, a.contentType)
	}
	if r.Records, err = x.recordsToAppend(st.Config.ContentType, body, a.key); err != nil {
		return r, err
	}
	return r, checkSizes(st, r.Records)
}

func (x *exchange) recordsToAppend(contentType string, body, key []byte) ([]batch.Record, error) {
	records, err := x.records(contentType, body, key)
	if err == nil && len(records) == 0 {
		err = invalid("the JSON array is empty: append at least one value")
	}
	return records, err
}

// wrongContentType returns the error for an append of another type than the stream's. The protocol
// asks that a closed stream is reported first.
func (x *exchange) wrongContentType(st *api.Stream, given string) error {
	if err := checkContentType(given); err != nil {
		return err
	}
	if ends, err := x.endsForWriter(st); err == nil && ends.Closed {
		x.setEnd(tailOf(ends), true)
		return &meta.StreamClosed{Tail: ends.Tail, Lineage: ends.Lineage}
	}
	return refuse(http.StatusConflict, "the request has Content-Type %.100q, but stream %s has %.100q: send the stream's type", given, st.Name, st.Config.ContentType)
}

// store appends, also through a change of leader.
func (x *exchange) store(st *api.Stream, r recordapi.AppendRequest) (result recordapi.AppendResult, err error) {
	effect := api.NotIdempotent
	if r.Writer != nil || len(r.Records) == 0 {
		effect = api.Idempotent
	}
	err = x.server.retry(x.ctx, requestPatience, effect, func() (err error) {
		if result, err = x.server.api.Records.AppendFound(x.ctx, x.caller, st, r); err != nil && api.Classify(err).Class.IsOutage() {
			x.charges.Refund() // The next attempt is charged again.
		}
		return err
	})
	return result, err
}

// endOf returns the position after an append. For a duplicate it may be a later one.
func endOf(r recordapi.AppendResult) position {
	if r.HasOffsets && !r.Closed {
		return position{r.Incarnation, r.Shard, r.Lineage, r.Next}
	}
	return position{r.Incarnation, r.Shard, r.Lineage, r.Tail}
}

// explainRefusedAppend sets the headers from which a writer learns how to go on.
func (x *exchange) explainRefusedAppend(failure error, end position, writer *recordapi.Writer) {
	h := x.w.Header()
	switch d := api.Classify(failure).Details.(type) {
	case *meta.StreamClosed:
		end.lineage, end.offset = d.Lineage, d.Tail
		x.setEnd(end, true)
	case *meta.ConditionFailed:
		end.offset = d.Actual
		x.setEnd(end, false)
	case *meta.WriterRefused:
		switch d.Reason {
		case meta.WriterStaleEpoch:
			setNumber(h, headerProducerEpoch, d.Epoch)
		case meta.WriterGap:
			setNumber(h, headerExpectedSeq, d.Expected)
			setNumber(h, headerReceivedSeq, writer.Seq)
		}
	}
}
