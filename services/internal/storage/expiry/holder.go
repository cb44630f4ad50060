package expiry

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// This file keeps a stream whose deadline has passed while a queue or a feed needs it. Such a stream gets a new deadline,
// and works as before. The question is asked again at that deadline.

const (
	// minKeep and maxKeep bound the time until a stream that is held is examined again.
	minKeep, maxKeep = time.Minute, time.Hour
	// unknownKeep is that time for a stream whose holders did not answer.
	unknownKeep = 10 * time.Second
)

// reprieve says why a stream is not deleted at its deadline.
type reprieve struct {
	holder catalog.Holder // It is zero if the holders did not answer.
	keep   time.Duration
}

// findReprieve returns nil if a stream may be deleted. Otherwise, the stream is examined again after about the given time.
func (s *Service) findReprieve(ctx context.Context, row *catalog.StreamRow, again time.Duration) *reprieve {
	if deadline, ok := ctx.Deadline(); ok { // The rest of the time is for the catalog.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)*3/4)
		defer cancel()
	}
	holder, err := s.opts.Holder(ctx, row)
	if err != nil {
		s.opts.Logger.Debug("an expired stream is kept, because its queues or feeds did not answer", "stream", row.Name.String(), "error", err)
		return &reprieve{keep: unknownKeep}
	}
	if holder == (catalog.Holder{}) {
		return nil
	}
	if holder.Feed != "" { // Its progress is no use of the stream, and so starts no TTL.
		again = minKeep
	}
	return &reprieve{holder: holder, keep: min(max(again, minKeep), maxKeep)}
}

// grant gives a stream its new deadline, and notes the holder for status.
func (s *Service) grant(ctx context.Context, row *catalog.StreamRow, r *reprieve) (meta.Micros, error) {
	deadline, err := s.opts.Catalog.Deadlines().Postpone(ctx, *row, s.opts.Clock.AppendTime(nil)+micros(r.keep))
	if err != nil {
		return 0, err
	}
	if r.holder == (catalog.Holder{}) {
		return deadline, nil
	}
	note := catalog.Hold{Shard: row.Shard(0), Holder: r.holder, Until: deadline}
	if err := s.opts.Catalog.Holds().Note(ctx, note); err != nil { // The next examination notes it again.
		s.opts.Logger.Debug("noting the holder of an expired stream failed", "stream", row.Name.String(), "error", err)
	}
	return deadline, nil
}

// settleTime is [Service.settleTTL] for a stream with a time of expiry.
func (s *Service) settleTime(ctx context.Context, row *catalog.StreamRow) (*catalog.Deleted, error) {
	key := keyOf(row)
	deadline, gone, err := s.keepOrExpire(ctx, row)
	if gone != nil {
		s.known.Delete(key)
		return gone, nil
	}
	if errors.Is(err, meta.ErrDeleted) {
		s.known.Delete(key)
		return nil, errExpired(row)
	}
	if err == nil {
		s.known.Put(key, knowledge{deadline: deadline})
		return nil, nil
	}
	if k, _ := s.known.Get(key); k.deadline > row.Config.ExpiresAt { // It was held when the catalog last answered.
		k.retryAt = time.Now().Add(catalogPause)
		s.known.Put(key, k)
		return nil, err
	}
	return nil, meta.Errorf(errUndecided, "stream %s has reached its time of expiry, and this broker does not reach the catalog: try again", row.Name)
}

// errUndecided refuses a request for a stream that has either expired or is held.
var errUndecided = meta.Errorf(meta.ErrUnavailable, "the stream may have expired")

// keepOrExpire returns the deadline of a stream with a time of expiry, or else the stream that it has deleted.
func (s *Service) keepOrExpire(ctx context.Context, row *catalog.StreamRow) (meta.Micros, *catalog.Deleted, error) {
	now, doubt := s.opts.Clock.TimeForAge(math.MaxInt64) // The time of expiry is from a client's clock.
	if doubt != nil || now < row.Config.ExpiresAt {
		return row.Config.ExpiresAt, nil, nil
	}
	deadline, err := s.opts.Catalog.Deadlines().Get(ctx, *row)
	if err != nil {
		return 0, nil, err
	}
	if now < deadline {
		return deadline, nil, nil
	}
	overdue := time.Duration(now-row.Config.ExpiresAt) * time.Microsecond
	if r := s.findReprieve(ctx, row, overdue/10); r != nil {
		deadline, err = s.grant(ctx, row, r)
		return deadline, nil, err
	}
	gone, err := s.expire(ctx, row, now)
	if errors.Is(err, meta.ErrConflict) { // Another broker has just kept the stream.
		deadline, err = s.opts.Catalog.Deadlines().Get(ctx, *row)
		return deadline, nil, err
	}
	return 0, gone, err
}
