package http

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/security/access"
)

const (
	// createAttempts bounds how often PUT finds that the name is taken, and then that it is free.
	createAttempts = 3
	// creatorID is the producer of a stream's initial content.
	creatorID = "varve-http-create"
	// defaultExpiryMark ends the request id of a stream whose PUT has left the expiry to the namespace.
	defaultExpiryMark = "-d"
)

// creation is a PUT request.
//
// Creating a stream and storing its initial content are two steps. The stream's request id begins with
// a digest of the content, so that a repeated request recognizes an unfinished creation and completes it.
type creation struct {
	createHeaders
	records []batch.Record
	digest  string
}

func (c *creation) hasContent() bool { return len(c.records) > 0 || c.closed }

func (c *creation) namesExpiry() bool { return c.ttl != 0 || c.expiresAt != 0 }

// matchesExpiry reports whether a stream expires as the request asks. The namespace's default may have changed
// since an earlier attempt.
func (c *creation) matchesExpiry(st *api.Stream) bool {
	inherited := st.Config.TTL == st.Namespace.DefaultTTL || strings.HasPrefix(st.Request, api.HTTPRequestPrefix) && strings.HasSuffix(st.Request, defaultExpiryMark)
	return st.Config.ExpiresAt == c.expiresAt && (st.Config.TTL == c.ttl || inherited && !c.namesExpiry())
}

// create answers PUT.
func (x *exchange) create() error {
	body, err := x.readBody()
	if err != nil {
		return err
	}
	if shard, _ := x.shard(1); shard != 0 {
		return invalid("PUT creates a stream of one shard: remove the parameter shard")
	}
	var c creation
	if c.createHeaders, err = parseCreateHeaders(x.r.Header); err != nil {
		return err
	}
	if c.records, err = x.records(c.contentType, body, nil); err != nil {
		return err
	}
	sum := sha256.Sum256(body)
	c.digest = fmt.Sprintf("%s%x-%t-", api.HTTPRequestPrefix, sum[:12], c.closed)
	for attempt := 1; ; attempt++ {
		if err = x.createNew(&c); err == nil || api.Classify(err).Class != api.ClassExists {
			return err
		}
		if err = x.confirmExisting(&c); !isMissing(err) || attempt == createAttempts {
			return err
		}
	}
}

func (x *exchange) createNew(c *creation) error {
	r := streamapi.CreateStreamRequest{
		Name: x.name, Shards: 1, RequestID: c.digest + rand.Text(), ContentType: c.contentType, TTL: c.ttl, ExpiresAt: c.expiresAt,
		Written: c.hasContent(),
	}
	if !c.namesExpiry() {
		r.RequestID += defaultExpiryMark
	}
	var st api.Stream
	err := x.server.retry(x.ctx, requestPatience, api.Idempotent, func() (err error) {
		st, err = x.server.api.Streams.Create(x.ctx, x.caller, r)
		return err
	})
	if err != nil {
		return err
	}
	var ends recordapi.ShardEnds
	if c.hasContent() {
		if ends, err = x.storeInitial(&st, c); err != nil {
			x.discardIfRefused(err, &st)
			return err
		}
	} else if ends, err = x.endsAtCreation(&st); err != nil {
		return api.OutcomeUnknown(err)
	}
	scheme := "http"
	if x.r.TLS != nil || x.r.Header.Get("X-Forwarded-Proto") == "https" {
		scheme = "https"
	}
	x.w.Header().Set("Location", scheme+"://"+x.r.Host+x.r.URL.EscapedPath())
	x.writeDescription(http.StatusCreated, &st, ends)
	return nil
}

// endsAtCreation returns the ends of a stream that this request has created without content.
func (x *exchange) endsAtCreation(st *api.Stream) (recordapi.ShardEnds, error) {
	if st.FirstLineage == 0 {
		return x.endsForWriter(st)
	}
	return recordapi.ShardEnds{Incarnation: st.Incarnation, Lineage: st.FirstLineage}, nil
}

// storeInitial stores the content of a PUT, and returns the end of the shard after it.
func (x *exchange) storeInitial(st *api.Stream, c *creation) (recordapi.ShardEnds, error) {
	if err := checkSizes(st, c.records); err != nil {
		return recordapi.ShardEnds{}, err
	}
	r, err := x.store(st, recordapi.AppendRequest{
		Stream: api.StreamRef{Name: x.name, Incarnation: &st.Incarnation}, Shard: new(uint32(0)),
		Records: c.records, Close: c.closed, Writer: &recordapi.Writer{ID: creatorID},
	})
	return recordapi.ShardEnds{Incarnation: r.Incarnation, Lineage: r.Lineage, Tail: r.Tail, Closed: r.Closed}, err
}

// confirmExisting answers a PUT request for a name that is taken.
func (x *exchange) confirmExisting(c *creation) error {
	st, err := x.lookup(streamapi.LookupRequest{Verb: access.Manage, Fresh: true})
	if err != nil {
		return err
	}
	if have := contentTypeOf(st); mediaType(have) != mediaType(c.contentType) {
		return refuse(http.StatusConflict, "stream %s exists with Content-Type %.100q: send that type, or delete the stream first", st.Name, have)
	}
	if !c.matchesExpiry(st) {
		return refuse(http.StatusConflict, "stream %s exists with another TTL or expiry time: HEAD shows them", st.Name)
	}
	ends, err := x.endsForWriter(st)
	if err == nil && c.hasContent() && ends.Tail == 0 && !ends.Closed && strings.HasPrefix(st.Request, c.digest) {
		ends, err = x.storeInitial(st, c)
	}
	switch {
	case err != nil:
		return err
	case ends.Closed && !c.closed:
		return refuse(http.StatusConflict, "stream %s exists and is closed: delete it first, or use another name", st.Name)
	case c.closed && !ends.Closed:
		return refuse(http.StatusConflict, "stream %s exists and is open: close it with POST and the header %s: true", st.Name, headerClosed)
	}
	x.writeDescription(http.StatusOK, st, ends)
	return nil
}

// discardIfRefused deletes a new stream whose initial content was refused for good. Otherwise a PUT
// with other content would succeed and store nothing. A stream that has records by now is kept.
func (x *exchange) discardIfRefused(err error, st *api.Stream) {
	if f := api.Classify(err); f.Retryable || f.MayHaveApplied {
		return
	}
	if ends, err := x.endsForWriter(st); err != nil || ends.Tail > 0 {
		return
	}
	ref := api.StreamRef{Name: x.name, Incarnation: &st.Incarnation}
	if _, err := x.server.api.Streams.Delete(x.ctx, x.caller, streamapi.DeleteStreamRequest{Stream: ref}); err != nil && !isMissing(err) {
		x.server.opts.Logger.Warn("cannot delete a stream whose initial content was refused", "stream", st.Name, "error", err)
	}
}

// describe answers HEAD.
func (x *exchange) describe() error {
	return x.withStream(streamapi.LookupRequest{Verb: access.Read}, func(st *api.Stream) error {
		ends, err := x.ends(x.caller, st)
		if err == nil {
			x.writeDescription(http.StatusOK, st, ends)
		}
		return err
	})
}

func (x *exchange) writeDescription(status int, st *api.Stream, ends recordapi.ShardEnds) {
	h := x.w.Header()
	h.Set("Content-Type", contentTypeOf(st))
	h.Set("Cache-Control", "no-store")
	if ttl := st.Config.TTL; ttl != 0 {
		setNumber(h, headerTTL, uint64(ttl/time.Second))
	}
	if at := st.Config.ExpiresAt; at != 0 {
		h.Set(headerExpiresAt, at.Time().UTC().Format(time.RFC3339Nano))
	}
	x.setEnd(tailOf(ends), ends.Closed)
	x.w.WriteHeader(status)
}

func contentTypeOf(st *api.Stream) string { return cmp.Or(st.Config.ContentType, typeBytes) }

// delete answers DELETE.
func (x *exchange) delete() error {
	if x.query.shard != nil {
		return invalid("DELETE removes the whole stream with all its shards: remove the parameter shard")
	}
	err := x.server.retry(x.ctx, requestPatience, api.NotIdempotent, func() error {
		_, err := x.server.api.Streams.Delete(x.ctx, x.caller, streamapi.DeleteStreamRequest{Stream: api.StreamRef{Name: x.name}})
		return err
	})
	if err == nil {
		x.w.WriteHeader(http.StatusNoContent)
	}
	return err
}
