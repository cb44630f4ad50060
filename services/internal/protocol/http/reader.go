package http

import (
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/security/access"
)

// reader is the position of one GET request in its shard.
type reader struct {
	x           *exchange
	source      source
	contentType string
	at          position
	paid        position // The end of the last chunk of the fanout that the quota was charged for.
	atTail      bool     // The last chunk reached the tail or an open transaction.
	fanout      *fanout  // Nil until the reader has waited at the tail.
}

// open checks a GET request that starts at an offset, and reads its first chunk without waiting at the tail.
// The caller closes the reader.
func (r *reader) open(offset string, live, sse bool) (c *chunk, err error) {
	x := r.x
	var from position
	if offset != "-1" && offset != "now" {
		if from, err = parsePosition("offset", offset); err != nil {
			return nil, err
		}
		x.incarnation = &from.incarnation
	}
	lookup := streamapi.LookupRequest{Verb: access.Read, Create: func() (string, error) { return "", nil }}
	err = x.withStream(lookup, func(st *api.Stream) error {
		shard, err := x.shard(st.Shards)
		if err != nil {
			return err
		}
		r.source = source{st.Shard(shard), formatOf(st), sse, st.Config.IsFeed(), x.server.api.RenewalInterval(st)}
		r.contentType = contentTypeOf(st)
		if x.query.format != 0 {
			r.source.format, r.contentType = x.query.format, typeJSON
		}
		request := r.source.request(recordapi.Start{Origin: recordapi.FromStart})
		switch offset {
		case "-1":
		case "now":
			request.Start, request.MaxRecords = recordapi.Start{Origin: recordapi.FromTail}, new(uint64(0))
		default:
			if err := from.checkShard(shard); err != nil {
				return err
			}
			request = r.source.requestAt(from)
		}
		request.StopAtTransaction = live
		c, err = r.readOwn(request, requestPatience)
		return err
	})
	return c, err
}

func (r *reader) close() {
	if r.fanout != nil {
		r.x.server.fanouts.leave(r.fanout)
		r.fanout = nil
	}
}

// readOwn reads a chunk for this reader alone.
func (r *reader) readOwn(request recordapi.ReadRequest, patience time.Duration) (c *chunk, err error) {
	x := r.x
	c, err = x.readHeld(func() (c *chunk, err error) {
		err = x.server.retry(x.ctx, patience, api.ReadOnly, func() (err error) {
			c, err = x.server.readChunk(x.ctx, x.caller, r.source, request)
			return err
		})
		return c, err
	})
	if err != nil {
		return nil, err
	}
	x.charges.Settle() // A live request would otherwise collect charges for as long as it lasts.
	if !c.empty() {
		x.server.metrics.reads.own.Inc()
	}
	if c.next.lineage != r.at.lineage {
		r.close() // The fanout belongs to the old lineage.
	}
	return c, r.advance(c)
}

// advance moves the reader past a chunk, unless the stream has gained shards that the client would miss.
func (r *reader) advance(c *chunk) error {
	_, err := r.x.shard(c.shards)
	if err == nil {
		r.at, r.atTail = c.next, c.upToDate || c.empty()
	}
	return err
}

// next returns the next chunk that has news for the client, or nil if the timeout comes first.
func (r *reader) next(timeout <-chan time.Time) (*chunk, error) {
	x := r.x
	for x.ctx.Err() == nil {
		if r.fanout == nil && r.atTail {
			r.fanout = x.server.fanouts.join(r.source, r.at)
		}
		var o offer
		if r.fanout != nil {
			o = r.fanout.offer(r.at.offset)
		}
		var err error
		idle := false
		switch {
		case o.chunk != nil:
			if taken, err := r.take(o.chunk); taken || err != nil {
				return o.chunk, err
			}
			// Reading the records again would take more memory than the fanout's chunk.
			err = x.awaitMemory(cap(o.chunk.data), time.Now().Add(memoryPatience))
		case o.changed != nil:
			select {
			case <-o.changed:
			case <-x.ctx.Done():
			case <-timeout:
				return nil, nil
			}
		default:
			var c *chunk
			err = onOwnStack(func() (err error) {
				c, err = r.catchUp(o)
				return err
			})
			if c != nil {
				return c, err
			}
			idle = err == nil // An open transaction can keep the reader behind the fanout.
		}
		switch {
		case idle, r.source.sse && errors.Is(err, errNoMemory): // The response stays open, and needs its heartbeats.
			select {
			case <-timeout:
				return nil, nil
			default:
			}
		case err != nil:
			return nil, err
		}
	}
	return nil, x.ctx.Err()
}

// take accepts a chunk of the fanout, at the rate that the namespace's quota allows. It reports false if
// there is no memory. A chunk is charged to each reader, because a slow one keeps it after the fanout.
func (r *reader) take(c *chunk) (bool, error) {
	if r.paid != c.next && c.taken.Swap(true) {
		if err := r.x.server.api.ChargeCopy(r.x.ctx, r.source.id.Stream.Namespace, c.size); err != nil {
			return false, err
		}
	}
	r.paid = c.next
	if !r.x.hold(cap(c.data)) {
		return false, nil
	}
	return true, r.advance(c)
}

// catchUp reads what the fanout does not offer. It returns nil if there is no news.
func (r *reader) catchUp(o offer) (*chunk, error) {
	x := r.x
	if x.server.api.Draining().Err() != nil {
		return nil, api.ErrStopping
	}
	if o.err != nil {
		if r.close(); api.Classify(o.err).Class.IsOutage() {
			return nil, o.err // The fanout has already waited for as long as the reader would.
		}
	}
	request, before, wasAtTail := r.source.requestAt(r.at), r.at, r.atTail
	if o.missing > 0 { // The reader can then go on with the fanout's next chunk.
		request.MaxRecords = &o.missing
	}
	c, err := r.readOwn(request, livePatience)
	pause := readPause
	switch {
	case err == nil && (!c.empty() || c.upToDate && !wasAtTail):
		return c, nil
	case err == nil && c.next != before:
		return nil, nil
	case err != nil:
		f := api.Classify(err)
		if f.Class != api.ClassThrottled || errors.Is(err, errNoMemory) {
			return nil, err
		}
		pause = max(pause, f.RetryAfter)
	}
	x.server.sleep(x.ctx, pause) // The fanout disagrees with this read, or the namespace is over its rate.
	return nil, nil
}

// onOwnStack runs a step in another goroutine and waits for it. Reading records or writing headers would
// double the stack of the request's goroutine, which is a quarter of the memory of an idle reader.
func onOwnStack(step func() error) (err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() { // As in any handler, a defect must not end the process.
			if p := recover(); p != nil {
				err = fmt.Errorf("a reader panicked: %v\n%s", p, debug.Stack())
			}
		}()
		err = step()
	}()
	<-done
	return err
}
