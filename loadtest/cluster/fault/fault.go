package fault

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/varve-io/varve/infra/store"
	"github.com/varve-io/varve/infra/testkit/disk"
	"github.com/varve-io/varve/infra/testkit/front"
	"github.com/varve-io/varve/loadtest/cluster"
)

// Fault is something that goes wrong, and its repair. Making one does nothing yet.
type Fault struct{ begin, undo step }

type step func(context.Context) error

// For lets the fault last for a while, and undoes it. Brokers that it ended are starting when
// it returns: see [cluster.Broker.Serving].
func (f Fault) For(ctx context.Context, d time.Duration) error {
	err := f.begin(ctx)
	if err == nil {
		err = cluster.Sleep(ctx, d)
	}
	return errors.Join(err, f.undo(ctx))
}

// Kill is SIGKILL.
func Kill(brokers ...*cluster.Broker) Fault {
	return Fault{each(brokers, (*cluster.Broker).Kill), each(brokers, (*cluster.Broker).Start)}
}

// Pause is SIGSTOP.
func Pause(brokers ...*cluster.Broker) Fault {
	return Fault{each(brokers, (*cluster.Broker).Pause), each(brokers, (*cluster.Broker).Resume)}
}

// PowerLoss cuts the power of machines at one moment. left says what stays of what was not
// synced, and the seed decides the details.
func PowerLoss(left disk.Left, seed uint64, brokers ...*cluster.Broker) Fault {
	cut := func(context.Context) error { return cluster.Blackout(brokers, left, rand.NewPCG(seed, 0).Uint64) }
	return Fault{cut, each(brokers, (*cluster.Broker).Start)}
}

// DiskFull makes writes fail that need room.
func DiskFull(brokers ...*cluster.Broker) Fault {
	return Fault{try(brokers, func(b *cluster.Broker) error { return b.Disk.Fill() }), try(brokers, heal)}
}

// FsyncFails makes every fsync fail.
func FsyncFails(brokers ...*cluster.Broker) Fault {
	return Fault{try(brokers, func(b *cluster.Broker) error { return b.Disk.Fail(disk.Sync) }), try(brokers, heal)}
}

func heal(b *cluster.Broker) error { return b.Disk.Heal() }

// ClockJump sets wall clocks ahead, or back if by is negative.
func ClockJump(by time.Duration, brokers ...*cluster.Broker) Fault {
	return Fault{
		try(brokers, func(b *cluster.Broker) error { return b.Jump(by) }),
		try(brokers, func(b *cluster.Broker) error { return b.Jump(0) }),
	}
}

// Link is one direction between two brokers, counted from 0.
type Link struct{ From, To int }

// Partition holds up what goes over some links. Clients still reach every broker.
func Partition(n *cluster.Network, links ...Link) Fault {
	return Fault{each(links, func(l Link) { n.Cut(l.From, l.To) }), do(n.Heal)}
}

// StoreGone kills the object store. It comes back with its objects.
func StoreGone(s *store.Server) Fault { return Fault{do(s.Kill), s.Restart} }

// StoreTroubled makes the object store behind a front slow, or failing.
func StoreTroubled(f *front.Front, t front.Trouble) Fault {
	return Fault{do(func() { f.Disturb(t) }), do(func() { f.Disturb(front.Trouble{}) })}
}

func do(f func()) step { return func(context.Context) error { f(); return nil } }

func each[T any](all []T, f func(T)) step {
	return try(all, func(one T) error { f(one); return nil })
}

func try[T any](all []T, f func(T) error) step {
	return func(context.Context) (err error) {
		for _, one := range all {
			err = errors.Join(err, f(one))
		}
		return err
	}
}
