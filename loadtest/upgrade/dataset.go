package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
)

// A sample is the stored data of some features. In its lines, @ stands for a namespace.
type sample struct {
	features []string
	single   bool // It needs the flags of a single broker.

	write  action
	views  []string // Commands whose output never changes.
	verify action   // Checks what the views do not show, and changes nothing.
	resume action   // Continues to use the data. The views do not hold afterwards.
}

// An action is lines for [cli.expect], and then a function. Both are optional.
type action struct {
	lines []string
	then  func(ctx context.Context, c cli, d *dataset) error
}

func lines(all ...string) action { return action{lines: all} }

// A dataset is one namespace with the data of all samples.
type dataset struct {
	release   builds
	namespace string
	samples   []sample
	restored  bool     // The cluster was restored after the data was written.
	shown     sync.Map // The output of each view.

	topic          topic
	token, revoked string // secrets
	httpOffset     string
	monitor, jwt   string   // secrets
	transaction    *running // The client that has a transaction open.
	receipt        string
	receiver       receiver
	jobID          string

	scoped, unscoped string // The secrets of tokens with and without a group scope.
}

// newDataset returns a dataset that is not written yet. kafka is a single broker's address, or empty in a cluster.
func newDataset(b builds, namespace, kafka string) *dataset {
	all := slices.DeleteFunc(samples(b.Level), func(s sample) bool { return s.single && kafka == "" })
	return &dataset{release: b, namespace: namespace, samples: all, topic: topic{address: kafka, name: namespace}}
}

func (d *dataset) expand(line string) string { return strings.ReplaceAll(line, "@", d.namespace) }

func (d *dataset) run(ctx context.Context, c cli, a action) error {
	for _, line := range a.lines {
		if err := c.expect(ctx, d.expand(line)); err != nil {
			return err
		}
	}
	if a.then == nil {
		return nil
	}
	return a.then(ctx, c, d)
}

func (d *dataset) write(ctx context.Context, c cli) error {
	if err := c.all(ctx, "namespace create "+d.namespace); err != nil {
		return err
	}
	if err := together(d.samples, func(s sample) error { return d.run(ctx, c, s.write) }); err != nil {
		return err
	}
	return together(d.samples, func(s sample) error { return d.compareViews(ctx, c, s) })
}

// view runs a command whose output is compared. The figures of a shard are unknown while it wakes or
// changes its leader, so the command is repeated until it shows them all.
func (c cli) view(ctx context.Context, line string) (r result) {
	_ = eventually(ctx, func() error { // The comparison reports a figure that stays unknown.
		if r = c.run(ctx, line); strings.Contains(r.out, `"unknownReason"`) {
			return errors.New(r.out)
		}
		return nil
	})
	return r
}

// compareViews records the output of each view the first time, and compares it with that afterwards.
func (d *dataset) compareViews(ctx context.Context, c cli, s sample) error {
	ignored := []string{"bytes"} // A stream has another size in the bucket than in the log.
	if d.restored {
		ignored = append(ignored, "revision", "lineage", "version") // The version of a key includes the lineage.
	}
	if d.namespace == upgradedNamespace && c.binary == d.release.old { // The release has no default for these.
		ignored = append(ignored, "outageGrace", "maxCompactionLag")
	}
	for _, line := range s.views {
		r := c.view(ctx, d.expand(line)+" --json")
		if err := r.failure(); err != nil {
			return err
		}
		if r.out == "" {
			return fmt.Errorf("%s printed nothing to compare", r.command)
		}
		first, _ := d.shown.LoadOrStore(line, r.out)
		if err := sameValues(first.(string), r.out, ignored); err != nil {
			return fmt.Errorf("%s: %w", r.command, err)
		}
	}
	return nil
}

func (d *dataset) verify(ctx context.Context, c cli) error {
	return together(d.samples, func(s sample) error {
		return errors.Join(d.run(ctx, c, s.verify), d.compareViews(ctx, c, s))
	})
}

func (d *dataset) resume(ctx context.Context, c cli) error {
	return together(d.samples, func(s sample) error { return d.run(ctx, c, s.resume) })
}

// checkSamplesAreComplete fails if the release has a feature with neither a sample nor a check of its own.
func checkSamplesAreComplete(ctx context.Context, b builds) error {
	if b.Level == 1 {
		return nil // It has no features.
	}
	v, err := versionOf(ctx, b.old)
	errs := []error{err, equal("the release's format level", v.FormatLevel, b.Level)}
	for _, name := range v.Features {
		covered := slices.ContainsFunc(samples(b.Level), func(s sample) bool { return slices.Contains(s.features, name) })
		hasCheck := slices.ContainsFunc(allSteps(), func(s step) bool { return s.feature == name })
		if !covered && !hasCheck {
			errs = append(errs, fmt.Errorf("feature %s has no sample in samples.go", name))
		}
	}
	return errors.Join(errs...)
}
