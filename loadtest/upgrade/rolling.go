package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
)

// rolling is three brokers under load, each of which runs either binary.
type rolling struct {
	*cluster.Cluster
	builds
	load      *load
	operator  cli // this tree's commands
	sdkRounds int
}

// newCluster returns three brokers of the release that do not run yet. Their bucket is in dir.
func newCluster(ctx context.Context, b builds, dir string) (*cluster.Cluster, error) {
	flags := []string{noSchedule}
	if b.Level >= 4 {
		flags = append(flags, allowPushes)
	}
	return cluster.New(ctx, cluster.Setting{
		Programs: cluster.Programs{Varve: b.old}, Dir: dir, Brokers: 3, Fsync: "commit", Objects: bucketIn(dir),
		RealDisks: true, RealNetwork: true, NoRestart: true, Flags: flags,
	})
}

func bucketIn(dir string) string { return "dir://" + filepath.Join(dir, "bucket") }

func checkRolling(ctx context.Context, b builds, dir string) (err error) {
	objects := bucketIn(dir)
	c, err := newCluster(ctx, b, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := c.Start(ctx); err != nil {
		return err
	}
	r := &rolling{Cluster: c, builds: b, operator: cli{binary: b.head, servers: c.Servers}}
	if r.load, err = startLoad(ctx, c.Servers); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.load.close()) }()

	replace := func(broker int, binary string, end ending) func(context.Context) error {
		return func(ctx context.Context) error { return r.replace(ctx, broker, binary, end) }
	}
	guard := func(broker int) func(context.Context) error {
		return func(ctx context.Context) error { return r.clockIsGuarded(ctx, broker) }
	}
	data := newDataset(b, "features", "")
	verify := func(ctx context.Context) error { return data.verify(ctx, cli{binary: b.old, servers: c.Servers}) }
	for _, phase := range []struct {
		name string
		run  func(context.Context) error
	}{
		{"the release serves", r.load.advances},
		{"the release uses its features", func(ctx context.Context) error { return data.write(ctx, cli{binary: b.old, servers: c.Servers}) }},
		{"a finalization before the upgrade warns", r.finalizeBeforeTheUpgrade},
		{"upgrade broker-1", replace(0, b.head, stopped)},
		{"broker-1 compares its clock with the release's", guard(0)},
		{"each build takes a snapshot of empty shards", func(ctx context.Context) error { return r.snapshotEmptyShards(ctx, objects) }},
		{"upgrade broker-3 after a crash", replace(2, b.head, killed)},
		{"restart broker-2, so that it forgets the others' clocks", replace(1, b.old, stopped)},
		{"broker-2 compares its clock with this tree's", guard(1)},
		{"the features work in the mixed cluster", verify},
		{"the release makes a backup copy", func(ctx context.Context) error { return r.releaseCopies(ctx, dir) }},
		{"an early finalization is refused", r.finalizeTooEarly},
		{"upgrade broker-2", replace(1, b.head, stopped)},
		{"take a snapshot", func(ctx context.Context) error { return r.operator.all(ctx, "snapshot create") }},
		{"roll back broker-2", replace(1, b.old, stopped)},
		{"roll back broker-1 after a crash", replace(0, b.old, killed)},
		{"roll back broker-3", replace(2, b.old, stopped)},
		{"the release reads the snapshot", func(ctx context.Context) error {
			return cli{binary: b.old, servers: c.Servers}.prints(ctx, "snapshot list", "kept")
		}},
		{"the features work after the rollback", verify},
		{"upgrade broker-3 again", replace(2, b.head, stopped)},
		{"upgrade broker-2 again", replace(1, b.head, stopped)},
		{"upgrade broker-1 again", replace(0, b.head, stopped)},
		{"finalize", r.finalize},
		{"the features work after the upgrade", verify},
		{"their data can be used further", func(ctx context.Context) error { return data.resume(ctx, r.operator) }},
		{"start the release again", func(ctx context.Context) error { return r.releaseReturns(ctx, dir) }},
		{"recovery works", func(ctx context.Context) error { return r.recoveryWorks(ctx, objects, dir) }},
		{"verify the load", r.load.verify},
		{"every peer message was understood", r.noMessageWasDropped},
	} {
		if err := phase.run(ctx); err != nil {
			return fmt.Errorf("%s: %w", phase.name, err)
		}
	}
	return nil
}

// replace ends a broker and starts it with another binary. The load must go on, and the release's
// SDK must work.
func (r *rolling) replace(ctx context.Context, broker int, binary string, end ending) error {
	b := r.Brokers[broker]
	if end == killed {
		b.Kill()
	} else if err := b.Stop(); err != nil {
		return err
	}
	if err := r.load.advances(ctx); err != nil { // so that the broker has to catch up
		return err
	}
	b.Options.Binary = binary
	b.Start()
	if err := r.Serving(ctx); err != nil {
		return err
	}
	return r.works(ctx)
}

func (r *rolling) works(ctx context.Context) error {
	r.sdkRounds++
	if err := r.runClients(ctx, r.Servers, fmt.Sprint("sdk", r.sdkRounds)); err != nil {
		return err
	}
	return r.load.advances(ctx)
}

// snapshotEmptyShards takes snapshots of empty shards whose leaders run both builds, while only
// broker-1 runs this tree. Each build must read the other's snapshot. A release may be unable to read
// its own, so the snapshots are deleted afterwards.
func (r *rolling) snapshotEmptyShards(ctx context.Context, objects string) error {
	head, old := cli{binary: r.head, servers: r.Brokers[0].Options.Address}, cli{binary: r.old, servers: r.Brokers[1].Options.Address}
	if err := head.all(ctx, "stream create load/empty --shards 6", "one | append load/empty --shard 0"); err != nil {
		return err
	}
	following, stop := context.WithCancel(ctx)
	defer stop()
	reader, err := head.start(following, os.DevNull, "read", "load/empty", "--follow")
	if err != nil {
		return err
	}
	for shard := range 6 {
		err = errors.Join(err, head.expect(ctx, fmt.Sprint("eventually shard describe load/empty --json --shard ", shard, ` -> "leader"`)))
	}
	stop()
	reader.finish("")
	if err != nil {
		return err
	}
	return errors.Join(
		head.all(ctx, "snapshot create"),
		old.all(ctx, "stream undelete load/empty --snapshot 1-1 --as load/first", "snapshot create"),
		head.all(ctx, "stream undelete load/empty --snapshot 1-2 --as load/second"),
		head.run(ctx, "restore --dry-run --snapshot 1-2 --from", objects).failure(),
		head.prints(ctx, "read load/first", "one"), head.prints(ctx, "read load/second", "one"),
		head.all(ctx, "snapshot delete 1-1 --yes", "snapshot delete 1-2 --yes"))
}

// clockIsGuarded sets the clock of the only broker of its build wrong. It can notice that only by
// the notices of the other build's brokers.
func (r *rolling) clockIsGuarded(ctx context.Context, broker int) error {
	b := r.Brokers[broker]
	for _, s := range []struct {
		ahead time.Duration
		logs  string
	}{{time.Hour, "clock is off the other brokers"}, {0, "clock is right again"}} {
		before, err := os.ReadFile(b.Options.Log)
		if err = errors.Join(err, b.Jump(s.ahead)); err != nil {
			return err
		}
		err = eventually(ctx, func() error {
			log, err := os.ReadFile(b.Options.Log)
			if err == nil && !strings.Contains(string(log[len(before):]), s.logs) {
				err = fmt.Errorf("with its clock %s ahead, %s does not log %q", s.ahead, cluster.Name(broker), s.logs)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// finalizeBeforeTheUpgrade runs this tree's command while all brokers have the release.
func (r *rolling) finalizeBeforeTheUpgrade(ctx context.Context) error {
	if r.headLevel == r.Level {
		return nil // This tree has no feature that the release lacks.
	}
	const warning = "the brokers run an older release"
	got := r.operator.run(ctx, "feature finalize --all")
	if err := got.failure(); err != nil {
		return err
	}
	if !strings.Contains(got.errOut, warning) {
		return fmt.Errorf("%s printed %q, want a warning with %q", got.command, got.errOut, warning)
	}
	return nil
}

// finalizeTooEarly tries to finalize while broker-2 has the release, first running and then down.
func (r *rolling) finalizeTooEarly(ctx context.Context) error {
	if r.headLevel == r.Level {
		return nil // This tree has no feature that the release lacks.
	}
	if err := r.operator.run(ctx, "feature finalize --all --force").refusal("missing on broker-2"); err != nil {
		return err
	}
	if err := r.Brokers[1].Stop(); err != nil {
		return err
	}
	return r.operator.run(ctx, "feature finalize --all").refusal("broker-2")
}

func (r *rolling) finalize(ctx context.Context) error {
	version, err := output(ctx, r.head, "--version")
	if err != nil {
		return err
	}
	err = errors.Join(
		r.operator.prints(ctx, "cluster status", fmt.Sprint("format level ", r.Level)),
		r.operator.prints(ctx, "cluster status", strings.TrimSpace(strings.TrimPrefix(version, "varve"))),
		r.operator.all(ctx, "feature finalize --all"),
		r.operator.prints(ctx, "cluster status", fmt.Sprint("format level ", r.headLevel)))
	if err != nil {
		return err
	}
	if list := r.operator.run(ctx, "feature list"); list.code != 0 || strings.Contains(list.out, "not finalized") {
		return fmt.Errorf("not every feature is finalized:\n%s%s", list.out, list.errOut)
	}
	return r.works(ctx)
}

// releaseReturns starts the release after the finalization. If that has raised the format level, the
// release must say why it cannot run as a broker or as a restore, and must harm nothing.
func (r *rolling) releaseReturns(ctx context.Context, dir string) error {
	if r.headLevel == r.Level {
		return r.replace(ctx, 0, r.old, stopped)
	}
	if err := releaseIsRefused(ctx, r.builds, r.Brokers[0]); err != nil {
		return err
	}
	if err := r.replace(ctx, 0, r.head, stopped); err != nil {
		return err
	}
	return r.releaseRefuses(ctx, filepath.Join(dir, "bucket"), "release")
}

// releaseIsRefused starts the release in place of a broker whose cluster has a higher format level. The broker stays down.
func releaseIsRefused(ctx context.Context, b builds, broker *cluster.Broker) error {
	if err := broker.Stop(); err != nil {
		return err
	}
	broker.Options.Binary = b.old
	if broker.Up(ctx) == nil {
		return errors.New("the release serves, want it to be refused")
	}
	return result{command: b.old, code: broker.ExitCode(), errOut: broker.Output()}.refusal("start a later release")
}

// releaseRefuses checks that the release neither restores nor claims the bucket in a directory.
func (r *rolling) releaseRefuses(ctx context.Context, bucket, reason string) error {
	err := cli{binary: r.old}.run(ctx, "restore --from", "dir://"+bucket, "--data", bucket+"-refused").refusal(reason)
	claims, globErr := filepath.Glob(filepath.Join(bucket, "claims", "0000000000000002-*"))
	return errors.Join(err, globErr, equal("the release's claims in "+bucket, len(claims), 0))
}

// noMessageWasDropped searches the logs for either build's warning about a peer's message.
func (r *rolling) noMessageWasDropped(context.Context) error {
	warning := regexp.MustCompile(`.*(can't be understood|dropped a message|are not sent to a broker).*`)
	for _, b := range r.Brokers {
		log, err := os.ReadFile(b.Options.Log)
		if err != nil {
			return err
		}
		if line := warning.Find(log); line != nil {
			return fmt.Errorf("%s: %s", b.Options.Log, line)
		}
	}
	return nil
}
