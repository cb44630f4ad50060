package recordapi

import (
	"context"
	"iter"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/push"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/tiering"
)

// stateWait is how long a request reads the states of segments. A segment whose state is late gets no URL.
const stateWait = 2 * time.Second

// LocateRequest asks where a shard's archived records are stored.
type LocateRequest struct {
	api.ShardRef
	Offset meta.Offset
	// Lineage, if set and not the shard's, makes the result empty.
	Lineage *meta.Lineage
	// ThroughServer asks for no URLs, because the client cannot reach the bucket.
	ThroughServer bool
	// AllowGaps also returns the spans in which compaction has left gaps.
	AllowGaps bool
}

// Located lists the blocks of segments that hold the records from an offset on.
type Located struct {
	Incarnation meta.Incarnation
	Lineage     meta.Lineage
	Spans       []Span
	Next        meta.Offset   // The offset after the last block.
	ValidFor    time.Duration // How long the URLs work.
}

// Span is a run of consecutive blocks of one segment.
type Span struct {
	tiering.Located
	// URL is the segment's presigned URL. If it is empty, the client reads the segment by its key
	// with [Records.ReadSegment].
	URL string
}

// LocateSegments lets a client fetch archived records in large ranges and verify them itself.
func (s Records) LocateSegments(ctx context.Context, by api.Caller, r LocateRequest) (out Located, err error) {
	defer s.core.Complete(ctx, &err)
	t, id, err := s.core.FindShard(ctx, by, access.Read, r.ShardRef)
	if err != nil {
		return out, err
	}
	if err := api.ValidateOffset(r.Offset); err != nil {
		return out, err
	}
	spans, ends, err := s.broker.Reads().Locate(ctx, id, r.Offset, locatedBytes)
	if err != nil {
		return out, t.Explain(err)
	}
	out = Located{Incarnation: id.Incarnation, Lineage: ends.Lineage, Next: r.Offset, ValidFor: urlLifetime}
	if r.Lineage != nil && *r.Lineage != ends.Lineage {
		return out, nil
	}
	if len(spans) > 0 {
		ends.Start = max(ends.Start, s.confirmedStart(ctx, id))
	}
	for _, span := range spans {
		if span.Gaps && !r.AllowGaps || span.Blocks[0].FirstOffset < ends.Start {
			break
		}
		out.Spans = append(out.Spans, Span{Located: span})
		out.Next = span.Blocks[len(span.Blocks)-1].NextOffset
	}
	if s.presigner == nil || r.ThroughServer || s.limitsReads(t.Name.Namespace) {
		return out, nil
	}
	if t.Config.IsFeed() { // A URL would still work after the purge of a source.
		return out, nil
	}
	reading, cancel := context.WithTimeout(ctx, stateWait)
	defer cancel()
	urls, err := api.InParallel(len(out.Spans), func(i int) (string, error) {
		// A URL also gives access to the segment's trimmed records, and to the shard's state.
		if ref := out.Spans[i].Segment; ref.FirstOffset >= ends.Start && !s.mayHoldSecret(reading, ref) {
			return s.presigner.Presign(ctx, ref.Key, urlLifetime)
		}
		return "", nil
	})
	if err != nil {
		return Located{}, meta.Errorf(meta.ErrUnavailable, "%w", err)
	}
	for i, url := range urls {
		out.Spans[i].URL = url
	}
	return out, nil
}

// mayHoldSecret reports whether the state in a segment has a push, or cannot be read. The shard's current
// state would not tell, because a segment keeps the URL and the secret of a push that was removed.
func (s Records) mayHoldSecret(ctx context.Context, ref *meta.SegmentRef) bool {
	holds, known := s.secretSegments.Keep(ref.Key)
	if !known {
		state, err := s.broker.Store().Auditor().SegmentState(ctx, ref)
		if err != nil {
			return true
		}
		holds = push.ContainsSecret(state)
		s.secretSegments.Put(ref.Key, holds)
	}
	return holds
}

// SegmentRange is a range of bytes of a segment. It must consist of whole blocks.
type SegmentRange struct {
	Key           string
	First, Length int64
}

// ReadSegment returns the size of a segment and the blocks of a range. It needs the right to read
// the segment's stream.
func (s Records) ReadSegment(ctx context.Context, by api.Caller, r SegmentRange) (size int64, blocks iter.Seq2[[]byte, error], err error) {
	key, err := tiering.ParseSegmentKey(r.Key)
	if err != nil {
		return 0, nil, err
	}
	if _, _, err := s.core.AuthorizeStream(ctx, by, access.Read, api.StreamRef{Name: key.Shard.Stream.String()}); err != nil {
		return 0, nil, err
	}
	return s.meteredBlocks(ctx, by, key, r)
}
