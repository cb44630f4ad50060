package durable

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"
)

const (
	readerCount = 16
	// lagLimit is how long a node may lack acknowledged records. A follower of Ursula answers reads while it lags.
	lagLimit = 5 * time.Second
)

// Readers are clients that read whole streams. Close ends them.
type Readers struct {
	pool
	want     [][]byte // The acknowledged bytes of each stream.
	passes   int
	lagLimit time.Duration
	// confirmEnd makes a read continue until the server says that no record follows. Measured reads stop at the
	// last acknowledged record, because a follower of Ursula needs a further request, to its leader, to say that.
	confirmEnd bool
}

// NewReaders connects to all nodes and computes the content of the streams, so that no read includes that work.
// The streams must get no more records.
func (s *Streams) NewReaders(ctx context.Context) (*Readers, error) {
	r := &Readers{pool: s.newPool(readerCount), want: make([][]byte, s.Len()), lagLimit: lagLimit}
	for stream, records := range s.acked {
		r.want[stream] = make([]byte, 0, records*RecordSize)
		for position := range records {
			r.want[stream] = s.appendRecord(r.want[stream], stream, position)
		}
	}
	for _, c := range r.clients {
		for _, address := range s.endpoint.Nodes {
			if _, err := c.connect(ctx, address); err != nil {
				r.Close()
				return nil, err
			}
		}
	}
	return r, nil
}

// ReadAll reads each stream once, and returns an error unless it gets the acknowledged records.
// The first pass reads a stream through the node after the one that took its appends, and each later pass through the next.
func (r *Readers) ReadAll(ctx context.Context) error {
	r.passes++
	return r.eachStream(ctx, func(ctx context.Context, c *client, stream int) error {
		if err := r.read(ctx, c, stream); err != nil {
			return fmt.Errorf("read %s: %w", r.streams.paths[stream], err)
		}
		return nil
	})
}

func (r *Readers) read(ctx context.Context, c *client, stream int) error {
	missing, offset, progressed := r.want[stream], "-1", time.Now()
	for {
		path := r.streams.paths[stream] + "?offset=" + url.QueryEscape(offset)
		header, err := c.do(ctx, stream+r.passes, request{method: http.MethodGet, path: path})
		if err != nil {
			return err
		}
		page := c.body.Bytes()
		if !bytes.HasPrefix(missing, page) {
			return errors.New("the records differ from the acknowledged ones")
		}
		missing, offset = missing[len(page):], header.Get("Stream-Next-Offset")
		mayStop := !r.confirmEnd || header.Get("Stream-Up-To-Date") == "true"
		if len(missing) == 0 && mayStop {
			return nil
		}
		if len(page) > 0 {
			progressed = time.Now()
			continue
		}
		if time.Since(progressed) > r.lagLimit {
			return fmt.Errorf("the read does not reach the end of the stream: %d acknowledged records are missing", len(missing)/RecordSize)
		}
		time.Sleep(retryPause)
	}
}

// Verify reads all streams once with new readers, and also checks that nothing follows the acknowledged records.
func (s *Streams) Verify(ctx context.Context) error {
	readers, err := s.NewReaders(ctx)
	if err != nil {
		return err
	}
	defer readers.Close()
	readers.confirmEnd = true
	return readers.ReadAll(ctx)
}
