package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
)

// baselineLevel is the format level that this tree finalizes at its first start. An earlier release can
// therefore neither share a cluster with this tree, nor return after it.
const baselineLevel = 5

// An oldCluster is three brokers that a release below the baseline has started.
type oldCluster struct {
	*cluster.Cluster
	builds
}

// withOldCluster starts the release's brokers, stores records and a position, and calls use.
func withOldCluster(ctx context.Context, b builds, dir string, use func(oldCluster) error) (err error) {
	c, err := newCluster(ctx, b, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := c.Start(ctx); err != nil {
		return err
	}
	o := oldCluster{Cluster: c, builds: b}
	err = o.cli(b.old).all(ctx, "namespace create app", "stream create app/s",
		"a | append app/s --ack archive", "b | append app/s", "read app/s --group readers --limit 1")
	if err != nil {
		return fmt.Errorf("writing with the release: %w", err)
	}
	return use(o)
}

func (o oldCluster) cli(binary string) cli { return cli{binary: binary, servers: o.Servers} }

// checkFullStop follows the changelog's direct way from a release below the baseline: all brokers stop,
// and start again with this tree.
func checkFullStop(ctx context.Context, b builds, dir string) error {
	return withOldCluster(ctx, b, dir, func(o oldCluster) error {
		data := newDataset(b, "features", "")
		if err := data.write(ctx, o.cli(b.old)); err != nil {
			return fmt.Errorf("writing with the release: %w", err)
		}
		if err := restartWith(ctx, b.head, o.Cluster, o.Brokers); err != nil {
			return err
		}
		if err := o.isUpgraded(ctx, "a b"); err != nil {
			return err
		}
		if err := data.verify(ctx, o.cli(b.head)); err != nil {
			return err
		}
		if err := data.resume(ctx, o.cli(b.head)); err != nil {
			return err
		}
		return releaseIsRefused(ctx, b, o.Brokers[0])
	})
}

// checkWaiting tries a rolling upgrade from a release below the baseline. This tree must wait and change
// nothing, so that the operator can either go back or stop the other brokers.
func checkWaiting(ctx context.Context, b builds, dir string) error {
	return withOldCluster(ctx, b, dir, func(o oldCluster) error {
		if err := o.firstWaits(ctx); err != nil {
			return err
		}
		err := o.cli(b.old).expectAll(ctx, "c | append app/s", "cluster status --json -> "+showsLevel(b.Level))
		if err != nil {
			return fmt.Errorf("the release, while this tree waits: %w", err)
		}
		o.Brokers[0].Kill() // The launcher cannot stop a broker that does not serve yet.
		if err := restartWith(ctx, b.old, o.Cluster, o.Brokers[:1]); err != nil {
			return fmt.Errorf("going back to the release: %w", err)
		}
		if err := o.firstWaits(ctx); err != nil {
			return err
		}
		// The waiting broker must go on without a restart.
		if err := restartWith(ctx, b.head, o.Cluster, o.Brokers[1:]); err != nil {
			return err
		}
		return o.isUpgraded(ctx, "a b c")
	})
}

// firstWaits starts this tree in place of the first broker, which must name the other two and not serve.
func (o oldCluster) firstWaits(ctx context.Context) error {
	const message = "waiting for brokers of an earlier release to stop: broker-2, broker-3"
	first := o.Brokers[0]
	if err := first.Stop(); err != nil {
		return err
	}
	first.Options.Binary = o.head
	first.Start()
	err := eventually(ctx, func() error {
		if !strings.Contains(first.Output(), message) {
			return fmt.Errorf("%s lacks %q", first.Options.Log, message)
		}
		return nil
	})
	if err != nil {
		return err
	}
	look, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if first.Serving(look) == nil {
		return errors.New("this tree serves beside brokers of the release, want it to wait")
	}
	return nil
}

// isUpgraded checks the result of this tree's first start. values are the records that were appended.
func (o oldCluster) isUpgraded(ctx context.Context, values string) error {
	records := strings.ReplaceAll(values, " ", `\n`)
	return o.cli(o.head).expectAll(ctx,
		"cluster status --json -> "+showsLevel(baselineLevel),
		"new | append app/s",
		"read app/s -> ^"+records+`\nnew\n$`,
		`read app/s --group readers --limit 1 -> ^b\n$`,
		"eventually snapshot list -> kept")
}

// showsLevel returns the part of the status in JSON that has the cluster's format level, and not a broker's.
func showsLevel(level int) string { return fmt.Sprintf(`"formatLevel":%d,"controller"`, level) }

// restartWith stops some brokers, starts them with another binary, and waits until the whole cluster serves.
// They stop together, because a broker whose catalog has lost its quorum waits for the others.
func restartWith(ctx context.Context, binary string, c *cluster.Cluster, brokers []*cluster.Broker) error {
	if err := together(brokers, (*cluster.Broker).Stop); err != nil {
		return err
	}
	for _, b := range brokers {
		b.Options.Binary = binary
		b.Start()
	}
	return c.Serving(ctx)
}
