package connect

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
)

// segments is the path under which this server serves segments, by their keys in the bucket.
const segments = "/streams/"

func (s *streamService) LocateSegments(ctx context.Context, r *varvev1.LocateSegmentsRequest) (*varvev1.LocateSegmentsResponse, error) {
	located, err := s.api.Records.LocateSegments(ctx, callerOf(ctx), recordapi.LocateRequest{
		ShardRef: shardRefIn(r, r.Incarnation), Offset: meta.Offset(r.GetOffset()), Lineage: (*meta.Lineage)(r.Lineage), ThroughServer: r.GetThroughServer(),
		AllowGaps: r.GetAllowGaps(),
	})
	return &varvev1.LocateSegmentsResponse{
		Spans: each(located.Spans, spanOut), NextOffset: uint64(located.Next), ValidFor: durationpb.New(located.ValidFor),
		Incarnation: uint64(located.Incarnation), Lineage: uint64(located.Lineage),
	}, err
}

func spanOut(span recordapi.Span) *varvev1.SegmentSpan {
	out := &varvev1.SegmentSpan{Url: cmp.Or(span.URL, "/"+span.Segment.Key), FirstByte: uint64(span.Blocks[0].At), Gaps: span.Gaps}
	for i := range span.Blocks {
		k := &span.Blocks[i]
		out.Blocks = append(out.Blocks, &varvev1.SegmentBlock{Length: k.Len, Crc32C: k.CRC, FirstOffset: uint64(k.FirstOffset), NextOffset: uint64(k.NextOffset)})
	}
	return out
}

// segment answers a GET of a segment's blocks, by the same right as a read of its stream.
func (s *Server) segment(w http.ResponseWriter, r *http.Request) {
	start := time.Now()
	err := api.Conclude(r.Context(), r.Pattern, s.blocks(w, r))
	(&watcher{s}).done(segments, start, wire(err))
	if err != nil {
		d, code := detail(err)
		setRetryAfter(w.Header(), d)
		http.Error(w, d.GetMessage(), status(code))
	}
}

// blocks sends a range. An error means that nothing was sent; what breaks off later ends
// the connection, so that no client takes a part for the whole.
func (s *Server) blocks(w http.ResponseWriter, r *http.Request) error {
	var first, last int64
	given := r.Header.Get("Range")
	if n, err := fmt.Sscanf(given, "bytes=%d-%d", &first, &last); n != 2 || err != nil || first < 0 || last < first || given != fmt.Sprintf("bytes=%d-%d", first, last) {
		return meta.Invalidf("range %.100q is not valid: want whole blocks, as in \"bytes=1000-1999\"", given)
	}
	reserved, err := budget.Reserve(r.Context(), budget.Remote, blockBytes)
	if err != nil {
		return err
	}
	reserved.Keep(blockBytes) // The blocks are sent one at a time, as they are stored.
	size, blocks, err := s.api.Records.ReadSegment(r.Context(), callerOf(r.Context()), recordapi.SegmentRange{
		Key: strings.TrimPrefix(r.URL.Path, "/"), First: first, Length: last - first + 1,
	})
	if err != nil {
		return err
	}
	c, sent := callOf(r.Context()), false
	c.body.late.Stop() // there is none
	for data, err := range blocks {
		if err != nil && !sent {
			return err
		}
		if err != nil {
			panic(http.ErrAbortHandler) // what was promised does not come
		}
		if !sent {
			sent = true
			h := w.Header()
			h.Set("Content-Type", "application/octet-stream")
			h.Set("Content-Length", fmt.Sprint(last-first+1))
			h.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", first, last, size))
			w.WriteHeader(http.StatusPartialContent)
		}
		c.answer()
		c.response.Sending(int64(len(data)), c.endWrites)
		if _, err := w.Write(data); err != nil {
			return nil // the client is gone
		}
		c.response.Sent()
	}
	return nil
}

// status is the HTTP status of a Connect code, for those who speak plain HTTP.
func status(code connect.Code) int {
	switch code {
	case connect.CodeInvalidArgument:
		return http.StatusBadRequest
	case connect.CodeUnauthenticated:
		return http.StatusUnauthorized
	case connect.CodePermissionDenied:
		return http.StatusForbidden
	case connect.CodeResourceExhausted:
		return http.StatusTooManyRequests
	case connect.CodeNotFound:
		return http.StatusNotFound
	case connect.CodeUnavailable, connect.CodeCanceled, connect.CodeDeadlineExceeded:
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}
