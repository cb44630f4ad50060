package recordapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/services/internal/security/access"
)

// gapPatience is shorter than streamGrace, so that a read of a whole stream keeps its progress in a gap.
const gapPatience = streamGrace / 4

// Origin is the kind of position at which a read starts.
type Origin uint8

// The origins.
const (
	FromTail   Origin = iota // After the last record, or at the first one of an open transaction.
	FromStart                // At the first record.
	FromOffset               // At Start.Offset.
	FromTime                 // At the first record that was appended at or after Start.Time.
	BeforeTail               // Start.Count records before the tail.
)

// Start is the position at which a read starts. The zero value is the tail.
type Start struct {
	Origin Origin
	Offset meta.Offset
	Time   time.Time
	Count  uint64
}

// ReadRequest reads one shard.
type ReadRequest struct {
	api.ShardRef
	Start Start
	// Lineage is the lineage that Start.Offset belongs to. If it is set and the shard was rewound
	// below the offset since, the read fails with [api.ClassRewound].
	Lineage *meta.Lineage
	// Clamp moves a start outside the shard to the nearest end instead of failing.
	Clamp bool
	// Batches returns the stored batches instead of decoded records.
	Batches bool
	// LargeBatches says that the client reads batches above batch.MaxBatch.
	LargeBatches bool
	// AllowGaps lets a page span the gaps that compaction has left. Otherwise it ends at each.
	AllowGaps bool

	MaxRecords *uint64
	MaxBytes   *uint64    // Counts stored bytes.
	Until      *time.Time // Stop before the first record that was appended at or after this time.

	Wait   time.Duration // How long to wait at the tail for more records.
	Follow bool          // Wait at the tail without a limit. Only sessions can follow.
	// IgnoreClose waits at the end of a closed shard as at any tail. It is for clients that would
	// otherwise ask again at once.
	IgnoreClose bool
	// StopAtTransaction ends the read at the first record of an open transaction. Otherwise a read that does
	// not wait at the tail still waits there if committed records follow.
	StopAtTransaction bool
	// StopInGap lets a single read return without records after gapPatience, in a long run of aborted ones.
	StopInGap bool
	// Zone is the client's zone, in which a follower may serve it.
	Zone string
	// Reader makes the read wait before a record until that group has finished the older ones of its key.
	Reader GroupReader

	single   bool // It is not part of a session.
	pageSize int  // The stored size of a single read's page, if that is above pageBytes. It is not forwarded.
}

// Read returns one page. At the tail it waits up to r.Wait for the first record.
func (s Records) Read(ctx context.Context, by api.Caller, r ReadRequest) (page *Page, err error) {
	defer s.core.Complete(ctx, &err)
	if r.Follow {
		return nil, meta.Invalidf("only a read session can follow: set wait to make a single read wait at the tail")
	}
	r.single = true
	if page, err = s.read(ctx, by, &r); err == nil {
		s.broker.CountSent(r.Zone, page.size())
		if at := r.Start.Offset; r.AllowGaps && r.Start.Origin == FromOffset && page.hasRecords() && page.Start <= at && at < page.Offset {
			page.Offset, page.Gaps = at, true // The page includes the gap that the read has crossed.
		}
	}
	other, _ := errors.AsType[*meta.NotLeader](err)
	page, err = api.OrForward(s.core, by, page, err, func(leader Forwarder) (*Page, error) { return s.readFromLeader(ctx, leader, r) })
	if err == nil && other != nil {
		page.leader = other
	}
	return page, err
}

// read reads on this broker. If it fails after waiting, it updates r for the leader.
func (s Records) read(ctx context.Context, by api.Caller, r *ReadRequest) (*Page, error) {
	c, err := s.openCursor(ctx, by, r)
	if err != nil {
		return nil, err
	}
	defer c.reader.Close()
	c.pageSize = int64(r.pageSize)
	page, done, err := c.nextRecords(ctx)
	for err == nil && !done && page.heldBack() && r.Wait == 0 && !r.StopAtTransaction {
		if err = c.awaitTransaction(ctx); err == nil {
			page, done, err = c.nextRecords(ctx)
		}
	}
	if err != nil {
		return nil, c.target.Explain(c.leaveToLeader(ctx, err))
	}
	if done || r.Wait == 0 || page.advanced() {
		return page, nil
	}
	began := time.Now()
	waitCtx, cancel := context.WithTimeout(ctx, r.Wait)
	defer cancel()
	for waitCtx.Err() == nil && s.core.Draining.Err() == nil {
		woken, err := c.wait(waitCtx, defaultHeartbeat) // Each step checks the leadership.
		if err != nil {
			r.resumeAt(page, r.Wait-time.Since(began))
			return nil, c.target.Explain(err)
		}
		if woken {
			break
		}
	}
	if err := access.Revoked(ctx); err != nil {
		return nil, err
	}
	page, _, err = c.nextRecords(ctx)
	return page, c.target.Explain(err)
}

// nextRecords is nextCharged that reads on while it is in a gap.
func (c *cursor) nextRecords(ctx context.Context) (page *Page, done bool, err error) {
	began := time.Now()
	page, done, err = c.nextCharged(ctx)
	for err == nil && !done && page.advanced() && !page.hasRecords() && (!c.stopInGap || time.Since(began) < gapPatience) {
		c.reader.Release()
		page, done, err = c.nextCharged(ctx)
	}
	return page, done, err
}

// awaitTransaction waits for the end of the transaction that holds the cursor back, or tells the client to try again.
func (c *cursor) awaitTransaction(ctx context.Context) error {
	woken, err := c.wait(ctx, defaultHeartbeat)
	mustRetry := !woken || c.core.Draining.Err() != nil
	if err == nil && mustRetry {
		err = fmt.Errorf("shard %s: %w", c.id, participant.ErrPending)
	}
	return cmp.Or(access.Revoked(ctx), err)
}

// resumeAt changes a request that has waited here, so that the leader neither restarts the wait
// nor starts at its own, later tail.
func (r *ReadRequest) resumeAt(page *Page, left time.Duration) {
	r.Wait = max(left, 0)
	if !page.TailKnown {
		return // Only the archive was read, from a start that does not depend on the tail.
	}
	r.Start = Start{Origin: FromOffset, Offset: page.Next}
	r.Stream.Incarnation, r.Lineage = new(page.Incarnation), new(page.Lineage)
}
