package control

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/base/job"
)

// term is the time of one election.
type term struct {
	Options
	cat *catalog.Catalog // every transaction needs the election to hold
}

// long is a wait that ends when registrations change.
const long = time.Hour

// await blocks until the next step is due.
type await func(context.Context) error

// follow calls step, and again whenever the await that it has returned is over, until ctx ends (nil) or the election does.
func (t *term) follow(ctx context.Context, name string, step func(context.Context) (await, error)) error {
	var next await
	var failure error // Of the last wait.
	return job.Periodic{
		Name: job.Controller, Retry: job.Constant(time.Second), Patience: time.Hour,
		Pass: func(ctx context.Context) error {
			err := failure
			next, failure = nil, nil
			if err == nil {
				next, err = step(ctx)
			}
			switch {
			case err == nil, ctx.Err() != nil:
				return nil
			case final(err):
				return job.End(err)
			}
			return fmt.Errorf("%s: %w", name, err)
		},
		Await: func(ctx context.Context) error {
			if next != nil {
				failure = next(ctx)
			}
			return nil
		},
	}.Run(ctx)
}

// untilRegistered returns an await that ends like [term.registered], or nil if there is no time to wait.
func (t *term) untilRegistered(verdict context.Context, at meta.Revision, most time.Duration) await {
	if most <= 0 {
		return nil
	}
	return func(ctx context.Context) error { return t.registered(ctx, verdict, at, most) }
}

// registered waits for registrations to change after a revision, at most so long, and
// only until verdict ends.
func (t *term) registered(ctx, verdict context.Context, at meta.Revision, most time.Duration) error {
	wait, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	defer context.AfterFunc(verdict, cancel)()
	_, err := t.cat.Changed(wait, catalog.AreaBrokers, at)
	if wait.Err() != nil {
		return ctx.Err()
	}
	return err
}

// grant gives a shard's next epoch to a member, and returns the row as it stands then:
// granted or not, the caller looks at it again.
func (t *term) grant(ctx context.Context, row catalog.ShardRow, to catalog.BrokerRow) (catalog.ShardRow, error) {
	next, err := t.cat.Given(to).Shards().Grant(ctx, row, member(to), to.Boot, nil)
	switch {
	case errors.Is(err, meta.ErrUnknown):
		// It may land at any time: look again only once it can't any more.
		_, next, err = t.cat.Shards().Settle(ctx, row, next)
	case errors.Is(err, meta.ErrConflict):
		next, err = t.cat.Shard(ctx, row.ID)
	}
	return next, err
}

// final errors end a controller, or its election.
func final(err error) bool {
	return is(err, catalog.ErrDeposed, kvstore.ErrLease, kvstore.ErrClosed, meta.ErrFormatLevel)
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
