package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/cluster"
)

// fixture is a cluster that the release wrote and that was killed, with what its commands showed.
type fixture struct {
	single
	shown    map[string]string // output by command line
	producer *cluster.Retrier
	level    int
	datasets []*dataset
	restored bool
}

const snapshotList = "snapshot list --json"

// views are the commands whose output must survive both an upgrade and a restore.
func views() []string {
	return []string{
		"namespace describe app --json",
		"stream list app --json",
		"read app/sleeping --json",
		"read app/plain --json",
		"read app/sharded --shard 0 --json",
		"read app/sharded --shard 1 --json",
		"read app/trimmed --json",
		"read app/fenced --json",
		"read app/recreated --json",
		"read app/produced --json",
		"group describe app/plain readers --json",
		"group describe app/sleeping readers --json",
		snapshotList,
	}
}

// writeFixture has the release write every kind of state. A snapshot then archives it.
// If there are unarchived lines, they and one more dataset are written last, and stay in the log.
func writeFixture(ctx context.Context, b builds, dir string, unarchived ...string) (*fixture, error) {
	s, err := newSingle(b, dir)
	if err != nil {
		return nil, err
	}
	s.largeBatches = b.Level >= 3
	f := &fixture{single: s, shown: map[string]string{}, level: b.Level}
	hibernate := func(c cli) error {
		err := c.all(ctx,
			"namespace create app --retention-age 1000h", "namespace create "+kafkaNamespace,
			"stream create app/sleeping", "s0 s1 s2 | append app/sleeping", "read app/sleeping --group readers --limit 2")
		if err == nil {
			err = f.note(ctx, c, "read app/sleeping --json", "group describe app/sleeping readers --json")
		}
		if err == nil {
			err = f.addDataset(ctx, b, c, "hibernated")
		}
		if err != nil {
			return err
		}
		if b.Level >= 2 {
			names := []string{"events", "jobs", "table", "prices", "packed", "closed", "chat"}
			if b.Level >= 3 {
				names = append(names, "decided", "scheduled", "durable")
			}
			for i, name := range names {
				names[i] = "hibernated/" + name
			}
			if b.Level >= 4 {
				names = append(names, "hibernated/paced", "hibernated/pushed", "hibernated-fed/chat/old")
			}
			for _, name := range names {
				if err := c.expect(ctx, "eventually shard describe "+name+` --json -> "state":"hibernating"`); err != nil {
					return err
				}
			}
		}
		return eventually(ctx, func() error { return f.asleep(ctx, c) })
	}
	if err := f.serve(ctx, b.old, stopped, hibernate, "--hibernate-after", "1s"); err != nil {
		return nil, err
	}
	return f, f.serve(ctx, b.old, killed, func(c cli) error {
		err := c.all(ctx,
			"stream create app/plain --max-record-bytes 4KiB",
			"p0 p1 | append app/plain --ack archive --key k --header h=v", "p2 p3 | append app/plain --compression zstd",
			"read app/plain --group readers --limit 3",
			"stream create app/sharded --shards 2",
			"a | append app/sharded --key a", "b | append app/sharded --key b", "c | append app/sharded --key c", "d | append app/sharded --key d",
			"stream create app/trimmed", "t0 t1 t2 t3 | append app/trimmed --ack archive", "trim app/trimmed 2",
			"stream create app/fenced", "fence app/fenced owner --strict", "f0 | append app/fenced --fence-token owner",
			"stream create app/recreated", "old | append app/recreated --ack archive", "stream delete app/recreated --yes",
			"stream create app/recreated", "new | append app/recreated",
			"stream create app/deleted", "d0 d1 | append app/deleted",
			"stream create app/produced")
		if err == nil {
			err = errors.Join(f.produce(ctx), f.addDataset(ctx, b, c, "archived"))
		}
		if err == nil {
			err = c.all(ctx, append([]string{"snapshot create", "stream delete app/deleted --yes"}, unarchived...)...)
		}
		if err == nil && len(unarchived) > 0 {
			err = f.addDataset(ctx, b, c, "logged")
		}
		if err == nil {
			err = f.note(ctx, c, views()...)
		}
		return errors.Join(err, f.asleep(ctx, c))
	})
}

// addDataset writes the data of all the release's features into a new namespace.
func (f *fixture) addDataset(ctx context.Context, b builds, c cli, namespace string) error {
	d := newDataset(b, namespace, f.kafka)
	f.datasets = append(f.datasets, d)
	return d.write(ctx, c)
}

// note records the output of the commands that are not recorded yet.
func (f *fixture) note(ctx context.Context, c cli, lines ...string) error {
	for _, line := range lines {
		if _, ok := f.shown[line]; ok {
			continue
		}
		r := c.view(ctx, line)
		if err := r.failure(); err != nil {
			return err
		}
		if r.out == "" {
			return fmt.Errorf("%s printed nothing to compare", r.command)
		}
		f.shown[line] = r.out
	}
	return nil
}

func (f *fixture) asleep(ctx context.Context, c cli) error {
	return c.prints(ctx, "shard describe app/sleeping --json", `"state":"hibernating"`)
}

// produce appends as an idempotent producer, whose batches are sent again later.
func (f *fixture) produce(ctx context.Context) (err error) {
	c, err := cluster.Dial(f.address)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	s, err := c.GetStream(ctx, "app/produced")
	if err != nil {
		return err
	}
	log := check.Log{Stream: s.GetName(), Incarnation: s.GetIncarnation()}
	f.producer = cluster.NewRetrier(f.address, 0, log, &cluster.Notes{Begin: time.Now()}, rand.New(rand.NewPCG(1, 1)))
	return eventually(ctx, func() error {
		running, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		defer cancel()
		f.producer.Run(running)
		return f.resend(ctx)
	})
}

// resend sends the producer's last batches again. They must be recognized as duplicates.
func (f *fixture) resend(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	n, err := f.producer.Again(ctx)
	if err == nil && n == 0 {
		return errors.New("the producer has appended nothing")
	}
	return err
}

// verify checks that a server shows the fixture's state. The ignored JSON fields may differ.
func (f *fixture) verify(ctx context.Context, c cli, ignored ...string) error {
	errs := []error{
		f.resend(ctx),
		c.run(ctx, "x | append app/fenced").refusal("fence"),
		c.run(ctx, "x | append app/fenced --fence-token intruder").refusal("fence"),
		c.run(ctx, "read app/deleted").refusal("app/deleted"),
		c.prints(ctx, "cluster status --json", showsLevel(max(f.level, baselineLevel))),
	}
	if f.level >= 2 { // It also shows the size of a stream, which changes with archiving.
		ignored = append([]string{"bytes"}, ignored...)
	}
	for _, line := range views() {
		r := c.view(ctx, line)
		if line == snapshotList && f.level < baselineLevel {
			r.out, _, _ = strings.Cut(r.out, "\n") // The release took one snapshot, and this tree's first start adds another.
		}
		if err := r.failure(); err != nil {
			errs = append(errs, err)
		} else if err := sameValues(f.shown[line], r.out, ignored); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", r.command, err))
		}
	}
	return errors.Join(errs...)
}

// upgradedNamespace holds the dataset that this tree writes before a rollback.
const upgradedNamespace = "upgraded"

// takeOverDatasets checks the release's datasets at this tree's first start. After an upgrade it
// adds one, for the release to read.
func (f *fixture) takeOverDatasets(ctx context.Context, b builds, c cli) error {
	if f.restored && f.level >= 2 { // A restore asks the operator for these.
		if err := c.all(ctx, "token enable --all", "clock confirm"); err != nil {
			return err
		}
	}
	if err := together(f.datasets, func(d *dataset) error { return d.verify(ctx, c) }); err != nil || f.restored || !b.canRollBack() {
		return err
	}
	return f.addDataset(ctx, b, c, upgradedNamespace)
}

// roundTrip runs this tree on the fixture, and then the release if that can return. Both must show all of it,
// and the release must also read what this tree wrote. In the end this tree continues to use the datasets.
func (f *fixture) roundTrip(ctx context.Context, b builds, ignored ...string) error {
	for i, end := range []ending{killed, stopped} {
		name := fmt.Sprint("later", i)
		err := f.serve(ctx, b.head, end, func(c cli) error {
			if err := f.verify(ctx, c, ignored...); err != nil {
				return err
			}
			if i == 0 {
				if err := f.takeOverDatasets(ctx, b, c); err != nil {
					return err
				}
			}
			return c.all(ctx,
				"namespace create "+name,
				"stream undelete app/deleted --snapshot 1-1 --as "+name+"/kept",
				"d2 | append "+name+"/kept --ack archive", "d3 | append "+name+"/kept", "trim "+name+"/kept 1",
				"read "+name+"/kept --group readers --limit 1",
				"stream create "+name+"/purged", "x | append "+name+"/purged --ack archive", "stream delete "+name+"/purged --purge --yes")
		})
		if err != nil {
			return fmt.Errorf("after the upgrade: %w", err)
		}
		if !b.canRollBack() {
			break
		}
		err = f.serve(ctx, b.old, stopped, func(c cli) error {
			datasets := f.datasets
			if end == killed { // The newest one is in the log that this tree left. The last round checks all.
				datasets = datasets[len(datasets)-1:]
			}
			return errors.Join(f.verify(ctx, c, ignored...),
				together(datasets, func(d *dataset) error { return d.verify(ctx, c) }),
				c.prints(ctx, "read "+name+"/kept", "d1\nd2\nd3\n"),
				c.prints(ctx, "group describe "+name+"/kept readers --json", `"offset":2`),
				c.run(ctx, "read "+name+"/purged").refusal(name+"/purged"))
		})
		if err != nil {
			return fmt.Errorf("after the rollback: %w", err)
		}
	}
	return f.serve(ctx, b.head, stopped, func(c cli) error {
		if f.restored { // Compaction waits for this. It comes last so that the release meets the unconfirmed state.
			if err := c.all(ctx, "cluster confirm-settings --yes"); err != nil {
				return err
			}
		}
		return errors.Join(together(f.datasets, func(d *dataset) error { return d.resume(ctx, c) }), eventually(ctx, f.purged))
	})
}

// purged checks that the purges of [fixture.roundTrip] are complete. Its kill usually interrupts one.
func (f *fixture) purged() error {
	left, err := fs.Glob(os.DirFS(f.bucket), "*/later?/purged/*/*/*")
	if len(left) > 0 {
		return fmt.Errorf("the bucket still has objects of purged streams: %v", left)
	}
	return err
}

// fsck checks the bucket with each binary that can read it.
func (f *fixture) fsck(ctx context.Context, b builds) error {
	var errs []error
	for _, binary := range b.readers() {
		errs = append(errs, cli{binary: binary}.run(ctx, "fsck --from", f.objects()).failure())
	}
	return errors.Join(errs...)
}

func checkOpen(ctx context.Context, b builds, dir string) error {
	if err := checkSamplesAreComplete(ctx, b); err != nil {
		return err
	}
	f, err := writeFixture(ctx, b, dir, "p4 p5 | append app/plain", "f1 | append app/fenced --fence-token owner", "read app/plain --group readers --limit 2")
	if err != nil {
		return fmt.Errorf("writing with the release: %w", err)
	}
	if err := f.roundTrip(ctx, b); err != nil {
		return err
	}
	return f.fsck(ctx, b)
}

func checkRestore(ctx context.Context, b builds, dir string) error {
	f, err := writeFixture(ctx, b, dir)
	if err != nil {
		return fmt.Errorf("writing with the release: %w", err)
	}
	f.data, f.restored = filepath.Join(dir, "restored"), true
	for _, d := range f.datasets {
		d.restored = true
	}
	if err := f.fsck(ctx, b); err != nil {
		return err
	}
	if err := (cli{binary: b.head}).run(ctx, "restore --yes --from", f.objects(), "--data", f.data).failure(); err != nil {
		return err
	}
	return f.roundTrip(ctx, b, "revision")
}
