package broker

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

const (
	checkClockEvery = 5 * time.Second
	// askStoreEvery is how often a doubted clock is compared with the store's again.
	askStoreEvery = time.Minute
)

// clockGuard holds the broker's [clockState]. Readers take no lock.
type clockGuard struct {
	mu    sync.Mutex // serializes changes
	state atomic.Pointer[clockState]
	aging agingStream
}

func (g *clockGuard) load() *clockState {
	if c := g.state.Load(); c != nil {
		return c
	}
	return &clockState{}
}

func (g *clockGuard) change(f func(*clockState)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	c := *g.load()
	f(&c)
	g.state.Store(&c)
}

// startClock compares the clock with the last time that the cluster has verified.
func (b *Broker) startClock(ctx context.Context) error {
	cat := b.opts.Catalog
	reported, err := cat.VerifiedTime(ctx)
	if err != nil {
		return fmt.Errorf("reading the last verified time: %w", err)
	}
	used, err := cat.HasStreams(ctx)
	if err != nil {
		return fmt.Errorf("reading the last verified time: %w", err)
	}
	now, known := b.readClock(), reported
	if !used { // There is nothing to protect yet, and nothing to compare with.
		known = now.wall
	} else if known == 0 { // The cluster was upgraded or restored.
		known = max(b.lastAppendTime(), 1)
	}
	b.wallClock.change(func(c *clockState) {
		c.anchor = clockReading{known, now.at}
		c.step(now, 0)
	})
	// Records that are appended under a wrong clock must not verify it at the next start.
	if anchor := b.wallClock.load().anchor.wall; anchor != reported {
		if err := cat.NoteVerifiedTime(ctx, anchor); err != nil {
			b.opts.Logger.Warn("the catalog did not take the verified time; trying again", "error", err)
		}
	}
	b.events.metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "varve_expiry_suspended", Help: "1 while this broker expires no records by age because its clock is not verified.",
	}, func() float64 {
		if b.ExpirySuspended() != nil {
			return 1
		}
		return 0
	}))
	b.opts.Group.Go("clock guard", b.guardClock)
	return nil
}

// lastAppendTime is the newest append time in this broker's log.
func (b *Broker) lastAppendTime() (last meta.Micros) {
	for _, s := range b.all() {
		s.mu.Lock()
		last = max(last, s.durable.View().LastTime)
		s.mu.Unlock()
	}
	return last
}

// guardClock keeps the clock's state current and reports a verified clock to the catalog.
func (b *Broker) guardClock(ctx context.Context) error {
	reported, suspended := b.newTimeReport(), false
	for ; ctx.Err() == nil; pause(ctx, checkClockEvery) {
		b.checkClock(ctx)
		why := b.ExpirySuspended()
		switch {
		case why != nil && !suspended:
			b.opts.Logger.Warn(why.Error())
			b.wallClock.aging.checked = 0
		case why == nil && suspended:
			b.opts.Logger.Info("the clock is accepted, and expiry by age resumes")
			b.expireAll()
			reported.at = 0
		}
		suspended = why != nil
		if now := b.newTimeReport(); reported.due(now, b.ExpiresByAge()) && b.reportTime(ctx) {
			reported = now
		}
		b.checkAging(ctx)
	}
	return nil
}

// checkClock gathers the evidence that the clock's state needs, and judges the clock.
func (b *Broker) checkClock(ctx context.Context) {
	c, now := b.wallClock.load(), b.readClock()
	var reported meta.Micros
	if !c.verified(now) {
		reading, cancel := context.WithTimeout(ctx, checkClockEvery)
		reported, _ = b.opts.Catalog.VerifiedTime(reading) // Without it the doubt stands.
		cancel()
	}
	if _, known := c.skew(now); b.opts.StoreTime != nil && (!known || !c.verified(now) && c.compared.at.age(now.at) >= askStoreEvery) {
		b.compareWithStore(ctx)
	}
	b.wallClock.change(func(c *clockState) {
		now := b.readClock()
		c.step(now, reported)
		if c.verified(now) && !c.corroborated {
			c.corroborated = b.clocks.agrees(now, b.otherBrokers())
		}
	})
}

func (b *Broker) compareWithStore(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, checkClockEvery)
	defer cancel()
	t, err := b.opts.StoreTime(ctx)
	if err != nil {
		b.opts.Logger.Debug("the object store did not tell its time", "error", err)
		return
	}
	now := b.readClock()
	b.wallClock.change(func(c *clockState) {
		c.compared, c.storeSkew = now, now.jumpSince(clockReading{meta.MicrosOf(t), now.at})
	})
}

// ExpirySuspended returns the reason why this broker expires no records by age, or nil
// if it does.
func (b *Broker) ExpirySuspended() error {
	_, err := b.verifiedTime()
	return err
}

// verifiedTime returns the time by which records may expire.
func (b *Broker) verifiedTime() (meta.Micros, error) {
	c, now := b.wallClock.load(), b.readClock()
	if ahead := b.clocks.outlier(now, b.otherBrokers()); ahead != 0 {
		return 0, fmt.Errorf("expiry by age is suspended: the clock is %s those of most brokers; correct it", describeOffset(ahead))
	}
	if !c.verified(now) {
		return 0, c.suspicion(now)
	}
	return now.wall, nil
}

// ClockDoubtedFor returns for how long the clock has not been verified, and whether that is so.
func (b *Broker) ClockDoubtedFor() (time.Duration, bool) {
	c, now := *b.wallClock.load(), b.readClock()
	if c.verified(now) {
		return 0, false
	}
	c.doubt(now)
	return c.doubted.at.age(now.at), true
}

// ConfirmClock takes an operator's word that this broker's clock is right, and returns its
// time. Other brokers whose clocks agree with it resume expiry too.
func (b *Broker) ConfirmClock(ctx context.Context) (time.Time, error) {
	now := b.readClock()
	if ahead := b.clocks.outlier(now, b.otherBrokers()); ahead != 0 {
		return time.Time{}, meta.Invalidf("the clock of broker %s is %s those of most brokers: correct the clocks that are wrong first", b.self.Broker, describeOffset(ahead))
	}
	if err := b.opts.Catalog.NoteVerifiedTime(ctx, now.wall); err != nil {
		return time.Time{}, err
	}
	b.wallClock.change(func(c *clockState) {
		c.accept(now)
		c.corroborated, c.confirmed = true, true
	})
	t := time.UnixMicro(int64(now.wall))
	b.opts.Logger.Warn("an operator has confirmed the clock", "time", t.UTC())
	b.expireAll()
	return t, nil
}

// now is the time for entries that need none of their own. It is 0, which repeats the time of
// the entry before, unless the clock is verified: append times never go back, so one entry
// that is dated next year dates all that follow. s.mu is held.
func (s *shard) now() meta.Micros {
	now := s.b.readClock()
	if !s.b.wallClock.load().verified(now) || s.aheadOfReplicas(now) != 0 {
		return 0
	}
	return now.wall
}

// stamp is the time for a proposal. s.mu is held.
func (s *shard) stamp(kind replica.ProposeKind) meta.Micros {
	if kind != replica.ProposeBatch && kind != replica.ProposePosition {
		return s.now()
	}
	now := s.b.readClock()
	return s.b.wallClock.load().appendTime(now, s.aheadOfReplicas(now))
}

func (s *shard) aheadOfReplicas(now clockReading) time.Duration {
	if s.others == nil {
		return 0
	}
	return s.b.clocks.outlier(now, s.others.brokers)
}
