package access

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
)

const (
	// syncInterval is the time between two comparisons with the catalog, and between two checks
	// of the calls in progress.
	syncInterval = 500 * time.Millisecond
	// staleAfter is how long the state is trusted without a comparison. It bounds how long a revoked
	// token works, so it does not grow with --catalog-lease.
	staleAfter = 4 * time.Second
	// compareTimeout bounds one comparison, and a caller's wait for one.
	compareTimeout = 2 * time.Second
	// catalogTimeout bounds a read of all tokens, and a change with its retries.
	catalogTimeout = 20 * time.Second

	// renewInterval is the time between two renewals of this broker's key. All rows are read
	// again then, because the expiry of another broker's key does not change the version.
	renewInterval = 5 * time.Minute
	// keyLifetime lets a key outlast the JWTs that it signed before its broker stopped.
	keyLifetime = MaxJWTLifetime + 3*renewInterval
)

// Open publishes this broker's key and reads the tokens. It must succeed before
// [Authority.Run].
func (a *Authority) Open(ctx context.Context, c *catalog.Catalog) error {
	a.catalog = c
	_, err := backoff.Retry(ctx, func() (struct{}, error) {
		err := a.publishKey(ctx)
		if errors.Is(err, meta.ErrExhausted) { // The broker is needed to free space.
			a.opts.Logger.Warn("the catalog is full, so other brokers refuse this broker's calls until there is space for its key", "error", err)
			err = nil
		}
		if err == nil {
			err = a.sync(ctx, true)
		}
		return struct{}{}, err
	}, backoff.WithMaxElapsedTime(catalogTimeout))
	if err != nil {
		return fmt.Errorf("reading the tokens from the catalog: %w", err)
	}
	return nil
}

func (a *Authority) publishKey(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	renew, err := a.catalog.Tokens().PublishBrokerKey(ctx, a.key, keyLifetime)
	if err != nil {
		a.syncFailures.Inc()
		return err
	}
	a.renewKey = renew
	return nil
}

// Run follows the catalog and ends the calls of revoked and expired credentials, until ctx ends.
func (a *Authority) Run(ctx context.Context) error {
	var providers sync.WaitGroup
	defer providers.Wait()
	if a.opts.Providers != nil {
		providers.Go(func() { a.opts.Providers.Run(ctx) })
	}
	if a.opts.Certificates != nil {
		providers.Go(func() { a.opts.Certificates.Run(ctx, a.opts.Logger) })
	}
	// Expiry must not wait for a catalog that does not answer.
	calls := job.Periodic{Name: job.Tokens, Delay: syncInterval, Every: syncInterval, Pass: func(context.Context) error {
		a.endInvalidCalls()
		return nil
	}}
	renewed := time.Now()
	tokens := job.Periodic{Name: job.Tokens, Delay: syncInterval, Every: syncInterval, Retry: job.Constant(syncInterval), Pass: func(ctx context.Context) error {
		due := time.Since(renewed) >= renewInterval
		if err := a.sync(ctx, due); err != nil {
			return err
		}
		if a.state.Load().keys[a.key.ID] == nil || a.renewKey == nil {
			return a.publishKey(ctx)
		}
		if !due {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, compareTimeout)
		defer cancel()
		if err := a.renewKey(ctx); err != nil {
			a.syncFailures.Inc()
			return err
		}
		renewed = time.Now()
		return nil
	}}
	return job.RunAll(ctx, calls.Run, tokens.Run)
}

func acquire(ctx context.Context, lock chan struct{}) error {
	select {
	case lock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// sync makes the state at least as new as the catalog was when sync was called. Callers that wait
// at the same time share one read. With full, it reads all rows even if the version is unchanged.
func (a *Authority) sync(ctx context.Context, full bool) error {
	asked := time.Now()
	if err := acquire(ctx, a.reading); err != nil {
		return err
	}
	defer func() { <-a.reading }()
	if confirmed := a.confirmed.Load(); !full && confirmed != nil && confirmed.After(asked) {
		return nil
	}
	began := time.Now()
	next, err := a.read(ctx, full)
	if err != nil {
		a.syncFailures.Inc()
		return err
	}
	if a.state.Load() == nil {
		a.confirmed.Store(&began) // Whoever sees a state relies on this time being set.
	}
	a.state.Store(next)
	a.confirmed.Store(&began)
	return nil
}

// read returns the catalog's state. The caller holds a.reading.
func (a *Authority) read(ctx context.Context, full bool) (*state, error) {
	if s := a.state.Load(); !full {
		ctx, cancel := context.WithTimeout(ctx, compareTimeout)
		defer cancel()
		if version, err := a.catalog.Tokens().Version(ctx); err != nil || version == s.version {
			return s, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	set, err := a.catalog.Tokens().Load(ctx)
	if err != nil {
		return nil, err
	}
	if set.Unreadable != nil && full {
		a.opts.Logger.Error("some tokens in the catalog cannot be read and do not work", "error", set.Unreadable)
	}
	return newState(set), nil
}

// syncForCaller is sync for a request, which is refused if the catalog does not answer soon.
func (a *Authority) syncForCaller(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	if a.sync(ctx, false) != nil { // The cause may name addresses, and the caller may be anyone.
		a.refusals.WithLabelValues(reasonCutOff).Inc()
		return meta.Errorf(meta.ErrUnavailable, "broker %s cannot reach the catalog to check the token: try again, or use another broker", a.opts.Broker)
	}
	return nil
}

// plan returns the next change that leads from a state to a goal, or nil if the goal is reached.
// It must recognize its own earlier changes, because the outcome of a change can be unknown.
type plan func(*state) (*catalog.TokenChange, error)

// change applies the changes of a plan until it has no more.
func (a *Authority) change(ctx context.Context, next plan) error {
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	if err := acquire(ctx, a.writing); err != nil {
		return meta.Errorf(meta.ErrUnavailable, "other changes of tokens took too long: try again")
	}
	defer func() { <-a.writing }()
	pauses := backoff.NewExponentialBackOff()
	pauses.InitialInterval, pauses.MaxInterval = 5*time.Millisecond, 250*time.Millisecond
	written := false // A change may have been applied.
	for {
		err := a.sync(ctx, false)
		for err == nil {
			s := a.state.Load()
			change, refused := next(s)
			if change == nil {
				return refused
			}
			err = a.apply(ctx, s, *change)
			written = written || err == nil || errors.Is(err, meta.ErrUnknown)
		}
		temporary := errors.Is(err, meta.ErrConflict) || errors.Is(err, meta.ErrUnknown) || errors.Is(err, meta.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded)
		if temporary {
			select {
			case <-time.After(pauses.NextBackOff()):
				continue
			case <-ctx.Done():
			}
		}
		if written {
			return meta.Errorf(meta.ErrUnknown, "the change of the tokens may be incomplete: %v; check with \"varve token list\"", err)
		}
		return err
	}
}

// apply writes a change to the catalog, and then to the state so that no full read is needed.
func (a *Authority) apply(ctx context.Context, base *state, change catalog.TokenChange) error {
	version, err := a.catalog.Tokens().Change(ctx, base.version, change)
	if err != nil {
		a.syncFailures.Inc()
		return err
	}
	// Every holder of the lock has a deadline, and the plan must see its own change.
	a.reading <- struct{}{}
	defer func() { <-a.reading }()
	if s := a.state.Load(); s.version == base.version {
		a.state.Store(s.with(change, version))
	}
	return nil
}
