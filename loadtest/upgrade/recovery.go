package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
)

// journalLevel is the first format level whose buckets prove that they have the newest settings.
const journalLevel = 3

// unproven is what a restore prints about a bucket without that proof.
const unproven = "the settings may not be the newest"

// checkSettings restores a bucket whose two streams have a retention that the operator had raised.
// The operator raises it again for one of them, so only the other may lose records.
func checkSettings(ctx context.Context, b builds, dir string) error {
	s, err := newSingle(b, dir)
	if err != nil {
		return err
	}
	const raise = " --retention-records 1000"
	// both runs lines for [cli.expect], in which @ stands for each stream.
	both := func(c cli, all ...string) error {
		return together([]string{"app/stale", "app/corrected"}, func(name string) error {
			for _, line := range all {
				if err := c.expect(ctx, strings.ReplaceAll(line, "@", name)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	const add = " | append @ --ack archive"
	err = s.serve(ctx, b.old, killed, func(c cli) error {
		return errors.Join(c.all(ctx, "namespace create app"),
			both(c, "stream create @ --retention-records 2", "a"+add, "b"+add, "stream update @"+raise))
	})
	if err != nil {
		return fmt.Errorf("writing with the release: %w", err)
	}

	s.data = filepath.Join(dir, "restored")
	const step = "varve cluster confirm-settings --yes"
	r := cli{binary: b.head}.run(ctx, "restore --yes --from", s.objects(), "--data", s.data)
	if r.code != 0 || !strings.Contains(r.out, unproven) || !strings.Contains(r.out, step) {
		return fmt.Errorf("%s: exit code %d, want 0 with %q and %q\n%s%s", r.command, r.code, unproven, step, r.out, r.errOut)
	}
	// Retention is applied after each upload, and by each new leader.
	err = s.serve(ctx, b.head, killed, func(c cli) error { return both(c, "c"+add, "d"+add) })
	if err != nil {
		return err
	}
	return s.serve(ctx, b.head, stopped, func(c cli) error {
		const whole = ` -> ^a\nb\nc\nd\ne\nf\n$`
		pending := func() bool { return strings.Contains(c.run(ctx, "cluster status").out, step) }
		return errors.Join(
			both(c, "e"+add, "f"+add, "read @"+whole),
			equal("the status asks for the confirmation", pending(), true),
			c.all(ctx, "stream update app/corrected"+raise, "cluster confirm-settings --yes"),
			c.expect(ctx, `eventually read app/stale -> ^e\nf\n$`),
			c.expect(ctx, "read app/corrected"+whole),
			eventually(ctx, func() error { return equal("the status asks for a second confirmation", pending(), false) }))
	})
}

// settingsAreProven checks whether a restore from a bucket would be sure of the settings.
func settingsAreProven(ctx context.Context, b builds, objects string, want bool) error {
	r := cli{binary: b.head}.run(ctx, "restore --dry-run --from", objects)
	return errors.Join(r.failure(), equal("the bucket proves its settings", !strings.Contains(r.out, unproven), want))
}

// releaseCopies begins the backup copy that recoveryWorks continues.
func (r *rolling) releaseCopies(ctx context.Context, dir string) error {
	return cli{binary: r.old, servers: r.Servers}.run(ctx, "backup copy --to", "dir://"+filepath.Join(dir, "copy")).failure()
}

// recoveryWorks checks the journal and a backup copy after the finalization.
func (r *rolling) recoveryWorks(ctx context.Context, objects, dir string) error {
	target := filepath.Join(dir, "copy")
	err := errors.Join(settingsAreProven(ctx, r.builds, objects, true),
		r.operator.run(ctx, "backup copy --to", "dir://"+target).failure(),
		r.operator.run(ctx, "backup verify --deep --from", "dir://"+target).failure())
	if err != nil || r.Level == r.headLevel {
		return err
	}
	return r.releaseRefuses(ctx, target, "level")
}
