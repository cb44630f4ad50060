package edge

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/tiering"
)

const (
	// locatedBytes is about how many stored bytes one answer of LocateSegments covers: most
	// need the index of one segment alone, and clients ask on while they fetch.
	locatedBytes = 32 << 20
	// urlValid is how long a URL of the object store lets whoever has it read an object.
	urlValid = 5 * time.Minute
	// segments is under which path this server has segments: by their keys in the bucket.
	segments = "/streams/"
)

// LocateSegments names the object store's URLs, where an operator allows that, or else
// this server's.
func (s *streams) LocateSegments(ctx context.Context, r *varvev1.LocateSegmentsRequest) (*varvev1.LocateSegmentsResponse, error) {
	t, id, err := s.locate(ctx, VerbRead, r.GetStream(), r.Incarnation, r.GetShard())
	if err != nil {
		return nil, err
	}
	from, err := offsetIn(r.GetOffset())
	if err != nil {
		return nil, err
	}
	spans, ends, err := s.broker.Locate(ctx, id, from, locatedBytes)
	if err != nil {
		return nil, t.explain(err)
	}
	out := &varvev1.LocateSegmentsResponse{
		NextOffset: uint64(from), ValidFor: durationpb.New(urlValid), Incarnation: uint64(id.Incarnation), Lineage: uint64(ends.Lineage),
	}
	if r.Lineage != nil && r.GetLineage() != out.Lineage {
		return out, nil
	}
	for _, span := range spans {
		found, err := s.span(ctx, &span, r.GetThroughServer())
		if err != nil {
			return nil, err
		}
		out.Spans = append(out.Spans, found)
		out.NextOffset = found.GetBlocks()[len(found.GetBlocks())-1].GetNextOffset()
	}
	return out, nil
}

func (s *Server) span(ctx context.Context, span *tiering.Span, own bool) (*varvev1.SegmentSpan, error) {
	out := &varvev1.SegmentSpan{Url: "/" + span.Segment.Key, FirstByte: uint64(span.Blocks[0].At)}
	if s.opts.Presigner != nil && !own {
		url, err := s.opts.Presigner.Presign(ctx, span.Segment.Key, urlValid)
		if err != nil {
			return nil, meta.Errorf(meta.ErrUnavailable, "%w", err)
		}
		out.Url = url
	}
	for i := range span.Blocks {
		k := &span.Blocks[i]
		out.Blocks = append(out.Blocks, &varvev1.SegmentBlock{Length: k.Len, Crc32C: k.CRC, FirstOffset: uint64(k.FirstOffset), NextOffset: uint64(k.NextOffset)})
	}
	return out, nil
}

// segment answers a GET of a segment's blocks, by the same right as a read of its stream.
func (s *Server) segment(w http.ResponseWriter, r *http.Request) {
	start := time.Now()
	err := s.blocks(w, r)
	(&watcher{s}).done(segments, start, wire(err))
	if err != nil {
		d, code := detail(err)
		http.Error(w, d.GetMessage(), status(code))
	}
}

// blocks sends a range. An error means that nothing was sent; what breaks off later ends
// the connection, so that no client takes a part for the whole.
func (s *Server) blocks(w http.ResponseWriter, r *http.Request) error {
	key, err := tiering.ParseSegmentKey(strings.TrimPrefix(r.URL.Path, "/"))
	if err != nil {
		return err
	}
	if err := s.allow(r.Context(), r.Header, VerbRead, key.Shard.Stream); err != nil {
		return err
	}
	var first, last int64
	given := r.Header.Get("Range")
	if n, err := fmt.Sscanf(given, "bytes=%d-%d", &first, &last); n != 2 || err != nil || first < 0 || last < first || given != fmt.Sprintf("bytes=%d-%d", first, last) {
		return meta.Invalidf("range %.100q: want whole blocks, as in \"bytes=1000-1999\"", given)
	}
	size, blocks, err := s.broker.Blocks(r.Context(), key, first, last-first+1)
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
		if _, err := w.Write(data); err != nil {
			return nil // the client is gone
		}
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
	case connect.CodeNotFound:
		return http.StatusNotFound
	case connect.CodeUnavailable, connect.CodeCanceled, connect.CodeDeadlineExceeded:
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}
