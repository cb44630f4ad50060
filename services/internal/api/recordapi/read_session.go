package recordapi

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
	"github.com/varve-io/varve/services/internal/security/access"
)

// ReadSessionRequest reads a shard page by page.
type ReadSessionRequest struct {
	ReadRequest
	// Heartbeat is the longest time without a message to the client; nil selects the default.
	Heartbeat *time.Duration
	// MaxShards, unless 0, refuses a stream with more shards.
	MaxShards uint32
	// Stay delays sending the client to a broker in its zone, because it has just tried one.
	Stay bool
}

// PageSink receives the messages of a read session. A heartbeat is a page without records. The
// page's bytes are valid only until the function returns. An error ends the session.
type PageSink func(page *Page, heartbeat bool) error

// ReadSession sends an empty page with the start position, and then pages of records until it
// reaches a limit, the end of a closed shard, or the tail if the request does not wait. It sends
// heartbeats whenever it waits for records or for the bucket.
func (s Records) ReadSession(ctx context.Context, by api.Caller, r ReadSessionRequest, send PageSink) (err error) {
	defer s.core.Complete(ctx, &err)
	session := readSession{interval: defaultHeartbeat, wait: r.Wait, follow: r.Follow, zone: r.Zone}
	if r.StopAtTransaction {
		session.owed = new(meta.Offset)
	}
	if r.Stay {
		session.stayUntil = time.Now().Add(stayFor)
	}
	if r.Heartbeat != nil {
		if session.interval = *r.Heartbeat; session.interval < minHeartbeat || session.interval > maxHeartbeat {
			return meta.Invalidf("heartbeat %v is out of range: use %v to %v", session.interval, minHeartbeat, maxHeartbeat)
		}
	}
	c, err := s.openCursor(ctx, by, &r.ReadRequest)
	if err == nil {
		defer c.reader.Close()
		ctx, err = s.broker.AdmitSession(ctx)
	}
	by.Settle(err)
	if err != nil {
		return err
	}
	if err := checkClientLimit(&c.target.Stream, r.MaxShards); err != nil {
		return err
	}
	defer s.core.KeepInUse(ctx, by, &c.target)() // The client or the bucket may take longer than the TTL for a page.
	session.cursor, session.send = c, c.reportGrowth(ctx, r.MaxShards, send)
	session.watchChange(ctx)
	defer func() { session.stopWatch() }()
	return c.target.Explain(session.run(ctx))
}

// readSession sends the pages of a cursor.
type readSession struct {
	*cursor
	send     PageSink
	interval time.Duration // Between heartbeats.
	wait     time.Duration
	follow   bool
	// owed is where the committed records ended when the session first saw the tail. It waits for open
	// transactions below that offset.
	owed *meta.Offset

	zone      string    // The client's.
	stayUntil time.Time // It is not redirected before.

	unchanged context.Context // It ends when the stream may have gained shards.
	stopWatch context.CancelFunc
}

func (s *readSession) watchChange(ctx context.Context) {
	s.unchanged, s.stopWatch = s.broker.Streams().UntilChange(ctx, &s.target.Stream)
}

func (s *readSession) run(ctx context.Context) error {
	first, err := s.empty()
	if err != nil {
		return err
	}
	s.lineage = first.Lineage
	if err := s.send(first, false); err != nil {
		return err
	}
	for due := s.charge(first); ; {
		if s.core.Draining.Err() != nil {
			return api.ErrStopping
		}
		if err := s.pauseUntil(ctx, due); err != nil {
			return err
		}
		if err := access.Revoked(ctx); err != nil {
			return err
		}
		if err := s.core.Renew(ctx, &s.target); err != nil {
			return err
		}
		if err := s.redirect(); err != nil {
			return err
		}
		before := s.selection.from
		page, done, err := s.fetchWithMemory(ctx)
		if err != nil {
			return err
		}
		// A client that reads up to an offset must learn of an open transaction, also if the first page came from the archive.
		announce := first.Unstable == 0 && s.owed == nil && page.Unstable > 0
		if s.owed == nil && page.TailKnown {
			s.owed = new(page.Tail - page.Hidden)
		}
		advanced := s.selection.from != before
		if advanced || announce || done && page.Final() {
			due = s.charge(page)
			if err := s.send(page, false); err != nil {
				return err
			}
			s.reader.Release()
			s.pageSize = min(max(2*s.pageSize, 2*pageBytes), api.ScanBytes)
		} else {
			s.pageSize = 0
		}
		if done {
			return nil
		}
		if !advanced {
			if more, err := s.waitAtTail(ctx); !more {
				return err
			}
		}
	}
}

func (s *readSession) heartbeat() error {
	s.rememberBarriers()
	page, err := s.empty()
	if err != nil {
		return err
	}
	return s.send(page, true)
}

// fetchWithMemory is fetch that waits for memory as long as it must.
func (s *readSession) fetchWithMemory(ctx context.Context) (*Page, bool, error) {
	for {
		page, done, err := s.fetch(ctx)
		if !errors.Is(err, budget.ErrNoMemory) || ctx.Err() != nil {
			return page, done, err
		}
		if s.core.Draining.Err() != nil {
			return nil, false, api.ErrStopping
		}
		if err := s.heartbeat(); err != nil {
			return nil, false, err
		}
	}
}

// fetch reads the next page. A read from the bucket can be slow, so it runs in a goroutine while
// fetch sends heartbeats. The goroutine advances a copy of the cursor and has ended when fetch
// returns. Heartbeats use only the shard's ends, which a read does not change.
func (s *readSession) fetch(ctx context.Context) (page *Page, done bool, err error) {
	if s.reader.Near(s.selection.from) {
		return s.next(ctx)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ready := make(chan struct{})
	ahead := *s.cursor
	go func() {
		defer close(ready)
		page, done, err = ahead.next(ctx)
	}()
	tick := time.NewTicker(s.interval)
	defer tick.Stop()
	for {
		select {
		case <-ready:
			*s.cursor = ahead
			return page, done, err
		case <-tick.C:
			if failed := s.heartbeat(); failed != nil {
				cancel()
				<-ready
				return nil, false, failed
			}
		}
	}
}

// waitAtTail waits for records and reports whether there may be more to read.
func (s *readSession) waitAtTail(ctx context.Context) (more bool, err error) {
	start := time.Now()
	for {
		pause := s.interval
		if !s.follow && (s.owed == nil || s.selection.from >= *s.owed) {
			left := s.wait - time.Since(start)
			if left <= 0 {
				return false, nil
			}
			pause = min(pause, left)
		}
		woken, err := s.cursor.wait(s.unchanged, pause)
		switch {
		case s.unchanged.Err() != nil && ctx.Err() == nil:
			s.stopWatch()
			s.watchChange(ctx)
			if err := s.heartbeat(); err != nil {
				return false, err
			}
		case err != nil:
			return false, err
		case ctx.Err() != nil:
			return false, context.Cause(ctx)
		case s.core.Draining.Err() != nil:
			return false, api.ErrStopping
		case woken:
			return true, nil
		case pause == s.interval:
			if err := s.heartbeat(); err != nil {
				return false, err
			}
		}
	}
}
