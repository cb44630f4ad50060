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

func checkRolling(ctx context.Context, b builds, dir string) (err error) {
	objects := "dir://" + filepath.Join(dir, "bucket")
	c, err := cluster.New(ctx, cluster.Setting{
		Programs: cluster.Programs{Varve: b.old}, Dir: dir, Brokers: 3, Fsync: "commit", Objects: objects, RealDisks: true, RealNetwork: true,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := c.Start(ctx); err != nil {
		return err
	}
	r := &rolling{Cluster: c, builds: b, operator: cli{b.head, c.Servers}}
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
	for _, phase := range []struct {
		name string
		run  func(context.Context) error
	}{
		{"the release serves", r.load.advances},
		{"upgrade broker-1", replace(0, b.head, stopped)},
		{"broker-1 compares its clock with the release's", guard(0)},
		{"upgrade broker-3 after a crash", replace(2, b.head, killed)},
		{"restart broker-2, so that it forgets the others' clocks", replace(1, b.old, stopped)},
		{"broker-2 compares its clock with this tree's", guard(1)},
		{"an early finalization is refused", r.finalizeTooEarly},
		{"upgrade broker-2", replace(1, b.head, stopped)},
		{"take a snapshot", func(ctx context.Context) error { return r.operator.all(ctx, "snapshot create") }},
		{"roll back broker-2", replace(1, b.old, stopped)},
		{"roll back broker-1 after a crash", replace(0, b.old, killed)},
		{"roll back broker-3", replace(2, b.old, stopped)},
		{"the release reads the snapshot", func(ctx context.Context) error { return cli{b.old, c.Servers}.prints(ctx, "snapshot list", "kept") }},
		{"upgrade broker-3 again", replace(2, b.head, stopped)},
		{"upgrade broker-2 again", replace(1, b.head, stopped)},
		{"upgrade broker-1 again", replace(0, b.head, stopped)},
		{"nothing needs format level 2 yet", func(context.Context) error { return hasPacks(dir, false) }},
		{"finalize", r.finalize},
		{"the release is refused", func(ctx context.Context) error { return r.releaseIsRefused(ctx, objects, dir) }},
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
	if _, err := output(ctx, r.client, r.Servers, fmt.Sprint("sdk", r.sdkRounds)); err != nil {
		return err
	}
	return r.load.advances(ctx)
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

// finalizeTooEarly tries to finalize while broker-2 has the release, first running and then down.
func (r *rolling) finalizeTooEarly(ctx context.Context) error {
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
		r.operator.prints(ctx, "cluster status", "format level 1"),
		r.operator.prints(ctx, "cluster status", strings.TrimSpace(strings.TrimPrefix(version, "varve"))),
		r.operator.all(ctx, "feature finalize --all"),
		r.operator.prints(ctx, "cluster status", "format level 2"))
	if err != nil {
		return err
	}
	if list := r.operator.run(ctx, "feature list"); list.code != 0 || strings.Contains(list.out, "not finalized") {
		return fmt.Errorf("not every feature is finalized:\n%s%s", list.out, list.errOut)
	}
	return r.works(ctx)
}

// releaseIsRefused starts the release as a broker and as a restore. Both must say why they cannot
// run, and must harm nothing.
func (r *rolling) releaseIsRefused(ctx context.Context, objects, dir string) error {
	b, old := r.Brokers[0], cli{binary: r.old}
	if err := b.Stop(); err != nil {
		return err
	}
	if err := old.run(ctx, "", b.Options.Args...).refusal("start a later release"); err != nil {
		return err
	}
	if err := r.replace(ctx, 0, r.head, stopped); err != nil {
		return err
	}
	// The only snapshot has level 1, so the level marker alone keeps the release from restoring stale records.
	if err := r.operator.all(ctx, "stream create load/small", "packed | append load/small --ack archive"); err != nil {
		return err
	}
	if err := hasPacks(dir, true); err != nil {
		return err
	}
	if err := old.run(ctx, "restore --from", objects, "--data", filepath.Join(dir, "refused")).refusal("shared-objects"); err != nil {
		return err
	}
	if claims, err := filepath.Glob(filepath.Join(dir, "bucket", "claims", "0000000000000002-*")); err != nil || len(claims) > 0 {
		return errors.Join(err, fmt.Errorf("the release has claimed the bucket although it refused the restore: %v", claims))
	}
	restored := filepath.Join(dir, "restored")
	if err := r.operator.all(ctx, "snapshot create"); err != nil {
		return err
	}
	if err := old.run(ctx, "restore --from", objects, "--data", restored).refusal("shared-objects"); err != nil {
		return err
	}
	return cli{binary: r.head}.run(ctx, "restore --dry-run --from", objects).failure()
}

// hasPacks checks whether the bucket has a pack, a root and a level marker. It must have all or none.
func hasPacks(dir string, want bool) error {
	for _, pattern := range []string{"packs/*/*/*.pack", "roots/*", "claims/*shared-objects*"} {
		found, err := filepath.Glob(filepath.Join(dir, "bucket", pattern))
		if err != nil || len(found) > 0 != want {
			return errors.Join(err, fmt.Errorf("the bucket has %d objects %s: want any: %t", len(found), pattern, want))
		}
	}
	return nil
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
