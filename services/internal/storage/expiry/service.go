package expiry

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/ttlcache"
)

const (
	// minMargin is the least time that a renewal adds to a TTL.
	minMargin = 1500 * time.Millisecond
	// catalogTimeout is how long a request waits for the catalog, and catalogPause how long requests
	// leave it alone after a failure.
	catalogTimeout = 2 * time.Second
	catalogPause   = time.Second

	cacheTTL   = time.Minute
	maxStreams = 100_000
)

// Clock is the part of a clock.Guard that a [Service] uses.
type Clock interface {
	// AppendTime returns the best estimate of the time.
	AppendTime([]meta.BrokerID) meta.Micros
	// TimeForAge returns the time for a deadline that lies age after a reading of the clock, or why none may end.
	TimeForAge(age time.Duration) (meta.Micros, error)
	// Lead returns how far this clock is ahead of the slowest of the other brokers' clocks.
	Lead() time.Duration
	// NoteAging says that a clock in doubt would hold up the expiry of a stream.
	NoteAging(meta.StreamName)
}

// Options configure a [Service]. All fields are required.
type Options struct {
	Catalog *catalog.Catalog
	Clock   Clock
	Logger  *slog.Logger
	// Deleted completes the delete of an expired stream after the catalog has recorded it. Awaited says that a client waits.
	Deleted func(ctx context.Context, gone catalog.Deleted, awaited bool)
	// Holder returns a queue or a feed that needs a stream whose deadline has passed, or the zero value.
	Holder func(context.Context, *catalog.StreamRow) (catalog.Holder, error)
	// Rank returns this broker's position among the running brokers, from 0.
	Rank func() int
	// Purging returns how many deleted streams wait for their objects to be removed.
	Purging func() int
}

// Service renews and expires streams for one broker. It is safe for concurrent use.
type Service struct {
	opts  Options
	known *ttlcache.Cache[incarnation, knowledge]
	turns turns

	hold   hold
	missed missedUses
	front  front // Only Run uses it.
}

type incarnation struct {
	name   meta.StreamName
	number meta.Incarnation
}

func keyOf(row *catalog.StreamRow) incarnation { return incarnation{row.Name, row.Incarnation} }

// knowledge is what this broker knows about a stream with a TTL, or about one that is past its time of expiry.
type knowledge struct {
	deadline meta.Micros // The catalog has this one or a later one.
	retryAt  time.Time   // After a failure, requests do not ask the catalog before this time.
	missed   bool        // A use has failed too. Until then, a use does not wait for retryAt.
}

// New returns a service. The caller runs [Service.Run].
func New(opts Options) *Service {
	s := &Service{opts: opts, known: ttlcache.New[incarnation, knowledge](cacheTTL, maxStreams)}
	s.missed.added, s.missed.rows = make(chan struct{}, 1), map[incarnation]*catalog.StreamRow{}
	s.turns.slots = make(chan struct{}, maxTurns)
	return s
}

func micros(d time.Duration) meta.Micros { return meta.Micros(d.Microseconds()) }

// margin returns the time that a renewal adds to a TTL. The next renewal is due when half of it is left.
func margin(ttl time.Duration) time.Duration { return max(ttl/10, minMargin) }

// FirstDeadline returns the deadline with which to create a stream, which saves a transaction. It is 0 unless
// the TTL's margin covers a slow creation.
func (s *Service) FirstDeadline(ttl time.Duration) meta.Micros {
	if margin(ttl) < time.Minute {
		return 0
	}
	return s.opts.Clock.AppendTime(nil) + micros(ttl+margin(ttl))
}

// Interval returns how often a waiting reader must call [Service.Use] to keep a stream.
func (*Service) Interval(row *catalog.StreamRow) time.Duration {
	if row.Config.TTL == 0 {
		return math.MaxInt64
	}
	return margin(row.Config.TTL) / 2
}

// Due reports whether [Service.Use] may have to wait for the catalog. It does no I/O.
func (s *Service) Due(row *catalog.StreamRow) bool { return row.Config.Expires() && s.due(row, true) }

func (s *Service) due(row *catalog.StreamRow, use bool) bool {
	now, ttl := s.opts.Clock.AppendTime(nil), row.Config.TTL
	if ttl == 0 && now < row.Config.ExpiresAt {
		return false
	}
	if ttl == 0 {
		k, _ := s.known.Keep(keyOf(row)) // During an outage, only the cache says that the stream is held.
		return k.deadline <= now && !time.Now().Before(k.retryAt)
	}
	get := s.known.Get
	if use {
		// The deadline of a stream in use stays in the cache, for CheckAppend and during an outage.
		get = s.known.Keep
		now += micros(ttl + margin(ttl)/2)
	}
	k, _ := get(keyOf(row))
	return k.deadline <= now && (use && !k.missed || !time.Now().Before(k.retryAt))
}

// Use is [Service.Check] for a read or an append, which also renews a TTL.
func (s *Service) Use(ctx context.Context, row *catalog.StreamRow) error {
	return s.admit(ctx, row, true)
}

// CheckAppend fails with meta.ErrUnavailable unless the catalog is known to keep a stream for its
// whole TTL from now. It does no I/O, so it must follow [Service.Use].
//
// A broker cannot tell an outage of the catalog from its own isolation, during which another broker
// would end the TTL and delete the new records early.
func (s *Service) CheckAppend(row *catalog.StreamRow) error {
	if row.Config.TTL == 0 {
		return nil
	}
	if k, _ := s.known.Get(keyOf(row)); k.deadline >= s.opts.Clock.AppendTime(nil)+micros(row.Config.TTL) {
		return nil
	}
	return meta.Errorf(meta.ErrUnavailable, "the TTL of stream %s cannot be renewed, because this broker does not reach the catalog: try again", row.Name)
}

// Check deletes a stream if it has expired. The error is then a meta.ErrDeleted. While the catalog fails, a
// stream with a TTL counts as alive, and one that is past its time of expiry is a meta.ErrUnavailable.
func (s *Service) Check(ctx context.Context, row *catalog.StreamRow) error {
	return s.admit(ctx, row, false)
}

func (s *Service) admit(ctx context.Context, row *catalog.StreamRow, use bool) error {
	if !row.Config.Expires() || !s.due(row, use) {
		return nil
	}
	// A client that hangs up must not make the catalog look unavailable to others.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), catalogTimeout)
	defer cancel()
	if err := s.settle(ctx, row, use, true); errors.Is(err, meta.ErrDeleted) || errors.Is(err, errUndecided) {
		return err
	} else if err != nil {
		s.opts.Logger.Debug("reading or renewing the deadline of a stream failed", "stream", row.Name.String(), "error", err)
	}
	return nil
}

// settle deletes a stream that has expired, and otherwise brings its deadline up to date.
func (s *Service) settle(ctx context.Context, row *catalog.StreamRow, use, awaited bool) error {
	var gone *catalog.Deleted
	var err error
	if row.Config.TTL != 0 {
		needed := func() bool { return s.missed.has(keyOf(row)) || s.due(row, use) }
		s.turns.do(ctx, keyOf(row), needed, func() { gone, err = s.settleTTL(ctx, row, use) })
	} else {
		needed := func() bool { return s.due(row, use) }
		s.turns.do(ctx, keyOf(row), needed, func() { gone, err = s.settleTime(ctx, row) })
	}
	if gone == nil {
		return err
	}
	s.opts.Deleted(ctx, *gone, awaited)
	return errExpired(row)
}

// settleTTL calls renewOrExpire and caches the outcome. If ctx has ended, that fails at once, and the use is remembered.
func (s *Service) settleTTL(ctx context.Context, row *catalog.StreamRow, use bool) (gone *catalog.Deleted, err error) {
	key := keyOf(row)
	k, _ := s.known.Get(key)
	missed := s.missed.has(key)
	deadline, gone, err := s.renewOrExpire(ctx, row, use, missed)
	switch {
	case gone != nil || errors.Is(err, meta.ErrDeleted):
		s.known.Delete(key)
		s.missed.remove(key)
	case err == nil:
		s.known.Put(key, knowledge{deadline: deadline})
		if missed {
			s.missed.remove(key)
		}
	default:
		s.hold.noteCatalog(errors.Is(err, meta.ErrCorrupt)) // One bad row must not hold all streams.
		if k.retryAt, k.missed = time.Now().Add(catalogPause), use || missed; k.missed {
			s.missed.add(row)
		}
		s.known.Put(key, k)
	}
	return gone, err
}

// renewOrExpire returns the deadline of a stream with a TTL, or else the stream that it has deleted.
// missed says that an earlier use is not recorded.
func (s *Service) renewOrExpire(ctx context.Context, row *catalog.StreamRow, use, missed bool) (meta.Micros, *catalog.Deleted, error) {
	deadline, err := s.opts.Catalog.Deadlines().Get(ctx, *row)
	if err != nil {
		return 0, nil, err
	}
	s.hold.noteCatalog(true)
	ttl := row.Config.TTL
	life, now := ttl+margin(ttl), s.opts.Clock.AppendTime(nil)
	renew := deadline == 0 || missed || use && deadline <= now+micros(ttl+margin(ttl)/2)
	verified, doubt := s.hold.verifiedTime(s.opts.Clock)
	if doubt == nil {
		var counted meta.Micros
		counted, doubt = s.opts.Clock.TimeForAge(life)
		verified = min(verified, counted)
	}
	verified -= micros(s.opts.Clock.Lead()) // The deadline may be from the broker with the slowest clock.
	if doubt == nil && deadline != 0 && !missed && verified >= deadline {
		if left := s.hold.left(life); left > 0 {
			if !use {
				life = left // The other brokers may not know of the hold.
			}
		} else if r := s.findReprieve(ctx, row, life); r == nil {
			gone, err := s.expire(ctx, row, verified)
			if !errors.Is(err, meta.ErrConflict) {
				return 0, gone, err
			}
			// Another broker has just renewed the stream, or an undelete is filling it.
		} else if !use {
			deadline, err = s.grant(ctx, row, r)
			return deadline, nil, err
		}
		renew = true
	}
	if renew {
		deadline, err = s.opts.Catalog.Deadlines().Postpone(ctx, *row, now+micros(life))
	}
	return deadline, nil, err
}

func (s *Service) expire(ctx context.Context, row *catalog.StreamRow, now meta.Micros) (*catalog.Deleted, error) {
	gone, err := s.opts.Catalog.Deadlines().Expire(ctx, row.Name, row.Incarnation, now)
	if err != nil {
		return nil, err
	}
	s.opts.Logger.Info("stream expired", "stream", row.Name.String(), "incarnation", row.Incarnation)
	return &gone, nil
}

func errExpired(row *catalog.StreamRow) error {
	return meta.Errorf(meta.ErrNotFound, "%w", meta.Errorf(meta.ErrDeleted, "stream %s has expired and was deleted", row.Name))
}
