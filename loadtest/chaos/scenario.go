package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/testkit/disk"
	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/cluster/fault"
)

// Stage is what a scenario happens on.
type Stage struct {
	*Cluster
	load   *Load
	random *rand.Rand
	beat   time.Duration // how long a disturbance lasts, and the calm behind it

	cutEnds [2]string // the brokers at the ends of the link that cut-link has cut; otherwise empty
}

// A Scenario disturbs a cluster under load and leaves it whole.
type Scenario struct {
	name    string
	brokers int // it needs
	run     func(*Stage, context.Context) error
	// periodic: it is about brokers that acknowledge before they sync.
	periodic bool
	layout   layout
	// pauseLimit, unless zero, is the longest that a shard may accept no append.
	pauseLimit time.Duration
	// onRequest leaves it out unless -only names it.
	onRequest bool
	// alone, in place of run: it brings its own load, and says what an abandon gave up of
	// what was acknowledged.
	alone func(*Stage, context.Context) (h check.History, givenUp int, err error)
}

var scenarios = []Scenario{
	{name: "kill", brokers: 1, run: eachBroker((*Stage).kill)},
	{name: "pause", brokers: 1, run: eachBroker((*Stage).pause)},
	{name: "partition", brokers: 2, run: (*Stage).partition},
	{name: "power", brokers: 1, run: eachBroker((*Stage).power)},
	{name: "blackout", brokers: 1, run: (*Stage).blackout},
	{name: "full", brokers: 1, run: eachBroker((*Stage).full)},
	{name: "fsync", brokers: 1, run: eachBroker((*Stage).fsync)},
	{name: "store", brokers: 1, run: (*Stage).outage},
	{name: "clock", brokers: 1, run: eachBroker((*Stage).clock)},
	{name: "rolling", brokers: 1, run: eachBroker((*Stage).restart)},
	{name: "recreate", brokers: 1, run: eachBroker((*Stage).recreate)},
	{name: "N6", brokers: 2, run: eachBroker((*Stage).oversleep)},
	{name: "W11", brokers: 1, run: (*Stage).restartAll},
	{name: "corrupt", brokers: 3, run: (*Stage).corruptLeader},
	{name: "uploads", brokers: 1, run: (*Stage).refusedUploads},
	{name: "listings", brokers: 1, run: (*Stage).omittedKeys},
	{name: "start-clock", brokers: 1, run: (*Stage).wrongClockAtStart},
	{name: "old-broker", brokers: 3, alone: (*Stage).oldBrokerBoots},
	{name: "feed", brokers: 3, alone: (*Stage).feed},
	{name: "D5", brokers: 3, run: (*Stage).shortCopies, periodic: true},
	{name: "D6", brokers: 3, run: (*Stage).twoKilled, periodic: true},
	{name: "D7", brokers: 3, run: (*Stage).leaderForgets, periodic: true},
	{name: "D13", brokers: 1, alone: (*Stage).allStrangers, periodic: true},
	partialFault{"bucket", (*Stage).denyBucket}.scenario("denied-bucket", ownCluster),
	partialFault{"disk", (*Stage).stallDisk}.scenario("stalled-disk", ownCluster),
	partialFault{"disk", (*Stage).slowDisk}.scenario("slow-disk", ownCluster),
	partialFault{"network", (*Stage).cutLink}.scenario("cut-link", ownCluster),
	partialFault{"disk", (*Stage).fillDisk}.scenario("full-disk", smallDisks),
	onFive("member-pauses", (*Stage).pauseMembers),
	onFive(fivePrefix+"kill", eachBroker((*Stage).kill)),
	onFive(fivePrefix+"pause", eachBroker((*Stage).pause)),
	onFive(fivePrefix+"power", eachBroker((*Stage).power)),
	onFive(fivePrefix+"rolling", eachBroker((*Stage).restart)),
	{name: "disaster", brokers: 3, alone: (*Stage).disaster, layout: lostOnMinIO},
	{name: "disaster-versity", brokers: 3, alone: (*Stage).disaster, layout: lostOnVersity},
	{name: "overload", brokers: 3, run: (*Stage).overload, layout: plainCluster, onRequest: true},
}

// rest lets the load run.
func (s *Stage) rest(ctx context.Context) error { return cluster.Sleep(ctx, s.beat) }

// while is a random part of a beat, so that nothing always hits the same step.
func (s *Stage) while() time.Duration { return time.Duration(s.random.Int64N(int64(s.beat))) }

// moment waits for a while.
func (s *Stage) moment(ctx context.Context) error { return cluster.Sleep(ctx, s.while()) }

// eachBroker disturbs one broker after the other, in a random order, and waits after
// each until all are well.
func eachBroker(disturb func(*Stage, context.Context, *cluster.Broker) error) func(*Stage, context.Context) error {
	return func(s *Stage, ctx context.Context) error {
		for _, i := range s.random.Perm(len(s.Brokers)) {
			if err := s.moment(ctx); err != nil {
				return err
			}
			if err := disturb(s, ctx, s.Brokers[i]); err != nil {
				return fmt.Errorf("%s: %w", cluster.Name(i), err)
			}
			if err := errors.Join(s.Serving(ctx), s.rest(ctx)); err != nil {
				return err
			}
		}
		return nil
	}
}

// kill is SIGKILL, and a new start a little later.
func (s *Stage) kill(ctx context.Context, b *cluster.Broker) error {
	return fault.Kill(b).For(ctx, s.while())
}

// pause is SIGSTOP, for longer than any lease is likely to last.
func (s *Stage) pause(ctx context.Context, b *cluster.Broker) error {
	return fault.Pause(b).For(ctx, 3*s.beat)
}

// partition cuts each pair, one way and then the other.
func (s *Stage) partition(ctx context.Context) error {
	for from := range s.Brokers {
		for to := range s.Brokers {
			if from == to {
				continue
			}
			err := fault.Partition(s.Network, fault.Link{From: from, To: to}).For(ctx, 3*s.beat)
			if err = errors.Join(err, s.rest(ctx)); err != nil {
				return err
			}
		}
	}
	return nil
}

// power is a power cut of one machine.
func (s *Stage) power(ctx context.Context, b *cluster.Broker) error {
	return fault.PowerLoss(s.left(), s.random.Uint64(), b).For(ctx, 0)
}

func (s *Stage) left() disk.Left {
	return []disk.Left{disk.Nothing, disk.Torn}[s.random.IntN(2)]
}

// blackout is a power cut of all machines at once.
func (s *Stage) blackout(ctx context.Context) error {
	for range 2 {
		if err := s.moment(ctx); err != nil {
			return err
		}
		if err := s.lights(ctx, s.left()); err != nil {
			return err
		}
		if err := errors.Join(s.Serving(ctx), s.rest(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// lights puts out all machines at one moment, and on again.
func (s *Stage) lights(ctx context.Context, left disk.Left) error {
	return fault.PowerLoss(left, s.random.Uint64(), s.Brokers...).For(ctx, 0)
}

// full is a disk without room.
func (s *Stage) full(ctx context.Context, b *cluster.Broker) error {
	return fault.DiskFull(b).For(ctx, s.beat)
}

// fsync fails for a while. What it did not write stays readable, so a broker that came
// back may believe it: until the power cut.
func (s *Stage) fsync(ctx context.Context, b *cluster.Broker) error {
	if err := errors.Join(fault.FsyncFails(b).For(ctx, s.beat), b.Serving(ctx), s.moment(ctx)); err != nil {
		return err
	}
	return s.power(ctx, b)
}

// outage is an object store that is away.
func (s *Stage) outage(ctx context.Context) error {
	return errors.Join(fault.StoreGone(s.store).For(ctx, 3*s.beat), s.rest(ctx))
}

// clock jumps under a running broker, ahead and back.
func (s *Stage) clock(ctx context.Context, b *cluster.Broker) error {
	const year = 365 * 24 * time.Hour
	for _, ahead := range []time.Duration{time.Hour, -time.Hour, year, -year, 0} {
		if err := fault.ClockJump(ahead, b).For(ctx, s.beat); err != nil {
			return err
		}
	}
	return nil
}

// restart is a planned one.
func (s *Stage) restart(ctx context.Context, b *cluster.Broker) error {
	err := b.Stop()
	b.Start()
	return err
}

// recreate deletes the producers' stream under them and makes it again, with a crash in
// between.
func (s *Stage) recreate(ctx context.Context, b *cluster.Broker) error {
	if err := s.remove(ctx); err != nil {
		return err
	}
	return errors.Join(s.kill(ctx, b), s.load.create(ctx))
}

// oversleep has a broker come back to another stream under a name that it holds data of.
func (s *Stage) oversleep(ctx context.Context, b *cluster.Broker) error {
	b.Kill()
	err := s.remove(ctx)
	if err == nil {
		err = errors.Join(s.load.create(ctx), s.moment(ctx))
	}
	b.Start()
	return err
}

func (s *Stage) remove(ctx context.Context) error {
	now, err := s.load.admin.GetStream(ctx, s.load.bulk)
	if err == nil {
		_, err = s.load.admin.DeleteStream(ctx, s.load.bulk, now.GetIncarnation())
	}
	return err
}

// restartAll ends all brokers, in order and then at once: batches that are sent again
// afterwards get their first answers.
func (s *Stage) restartAll(ctx context.Context) error {
	for _, end := range []func(*cluster.Broker) error{(*cluster.Broker).Stop, func(b *cluster.Broker) error { b.Kill(); return nil }} {
		if err := s.moment(ctx); err != nil {
			return err
		}
		var stopping errgroup.Group // together: a catalog without its others waits for them
		for _, b := range s.Brokers {
			stopping.Go(func() error { return end(b) })
		}
		err := stopping.Wait()
		for _, b := range s.Brokers {
			b.Start()
		}
		if err := errors.Join(err, s.Serving(ctx), s.rest(ctx)); err != nil {
			return err
		}
	}
	return nil
}
