package control

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
)

// term is the time of one election.
type term struct {
	Options
	cat *catalog.Catalog // every transaction needs the election to hold
}

// long is a wait that ends when registrations change.
const long = time.Hour

// follow calls step, then again when registrations or the brokers' fitness have changed or
// the time that it returned is over, until ctx ends (nil) or the election does.
func (t *term) follow(ctx context.Context, name string, step func(context.Context) (time.Duration, error)) error {
	at, err := t.cat.Revision(ctx)
	for failed := false; ; {
		wait, verdict := time.Duration(0), t.Fitness.Unchanged()
		if err == nil {
			wait, err = step(ctx)
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case final(err):
			return err
		case err != nil:
			if !failed {
				t.Logger.Warn("a task of the controller failed; retrying", "part", name, "error", err)
			}
			job.Sleep(ctx, time.Second)
			err, failed = nil, true
			continue
		}
		failed = false
		if wait > 0 {
			at, err = t.registered(ctx, verdict, at, wait)
		}
	}
}

// registered waits for registrations to change after a revision, at most so long, and
// only until verdict ends.
func (t *term) registered(ctx, verdict context.Context, at catalog.Revision, most time.Duration) (catalog.Revision, error) {
	wait, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	defer context.AfterFunc(verdict, cancel)()
	next, err := t.cat.Changed(wait, catalog.AreaBrokers, at)
	if wait.Err() != nil {
		// The caller reads the registrations next. A watch from the old revision would read all writes since then again.
		if now, err := t.cat.Revision(ctx); err == nil {
			next = now
		}
		return next, ctx.Err()
	}
	return next, err
}

// grant gives a shard's next epoch to a member, and returns the row as it stands then:
// granted or not, the caller looks at it again.
func (t *term) grant(ctx context.Context, row catalog.ShardRow, to catalog.BrokerRow) (catalog.ShardRow, error) {
	next, err := t.cat.Given(to).Grant(ctx, row, member(to), to.Boot, nil)
	switch {
	case errors.Is(err, meta.ErrUnknown):
		// It may land at any time: look again only once it can't any more.
		_, next, err = t.cat.Settle(ctx, row, next)
	case errors.Is(err, meta.ErrConflict):
		next, err = t.cat.Shard(ctx, row.ID)
	}
	return next, err
}

// final errors end a controller, or its election.
func final(err error) bool {
	return is(err, catalog.ErrDeposed, catalog.ErrLease, catalog.ErrClosed, meta.ErrFormatLevel)
}

// holdsUp reports errors that concern more than the shard they came with.
func holdsUp(err error) bool {
	return final(err) || is(err, meta.ErrUnavailable, meta.ErrUnknown, context.Canceled)
}

func is(err error, kinds ...error) bool {
	for _, kind := range kinds {
		if errors.Is(err, kind) {
			return true
		}
	}
	return false
}
