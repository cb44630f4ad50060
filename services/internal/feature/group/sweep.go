package group

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
)

// Sweep frees what the loaded partitions keep in vain: deleted streams, the groups that read nothing else,
// Kafka groups that hold nothing and were not used since a time, and replaced records of the log. It removes no position.
func (c *Coordinator) Sweep(ctx context.Context, since meta.Micros) error {
	return c.sweep(ctx, since, func(*partition) bool { return true })
}

// SweepNew is [Coordinator.Sweep] for the partitions that were loaded since their last sweep. A partition whose
// leader changes often would otherwise never be loaded at the time of a sweep.
func (c *Coordinator) SweepNew(ctx context.Context, since meta.Micros) error {
	return c.sweep(ctx, since, func(p *partition) bool { return p.unswept.Load() })
}

func (c *Coordinator) sweep(ctx context.Context, since meta.Micros, due func(*partition) bool) (failed error) {
	for i := range c.partitions {
		p := &c.partitions[i]
		if !due(p) {
			continue
		}
		err := p.sweep(ctx, since)
		p.unswept.Store(false)
		if _, moved := errors.AsType[*meta.NotLeader](err); !moved {
			failed = errors.Join(failed, err)
		} else if p.acquire(ctx) == nil {
			if p.doubted.Swap(false) { // Otherwise it has been unloaded since.
				p.unload()
			}
			p.release()
		}
	}
	return failed
}

func (p *partition) sweep(ctx context.Context, since meta.Micros) error {
	if err := p.acquire(ctx); err != nil {
		return err
	}
	loaded := p.machine != nil
	p.release()
	if !loaded { // It does not grow until a request loads it.
		return nil
	}
	var empty []*Group
	// Listing removes the streams that are deleted.
	err := p.c.List(ctx, p.shard, func(Name) bool { return true }, func(g *Group) bool {
		if len(g.Streams) == 0 && !g.occupied() && g.Used != 0 && g.Used+usePrecision < since {
			empty = append(empty, g)
		}
		return true
	})
	if err != nil {
		return err
	}
	for _, g := range empty {
		_, err := p.step(ctx, g.Name, false, func(m *machine) (*Group, error) {
			if m.groups[g.Name] != g {
				return nil, nil
			}
			return m.forget(g.Name, nil)
		})
		if err != nil {
			return err
		}
	}
	return p.shrinkLog(ctx)
}

// shrinkLog rewrites a log that consists mostly of replaced records, however small it is.
// It needs a group, because only an append proves that the machine is current before the trim.
func (p *partition) shrinkLog(ctx context.Context) error {
	if err := p.acquire(ctx); err != nil {
		return err
	}
	defer p.release()
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	if m := p.machine; m != nil && !p.doubted.Load() && m.logBytes > rewriteFactor*m.liveBytes && len(m.groups) > 0 {
		if err := p.rewrite(ctx); err != nil {
			return p.fail("rewriting the groups", err)
		}
	}
	return nil
}
