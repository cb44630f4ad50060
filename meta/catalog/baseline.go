package catalog

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// BaselineLevel is the lowest format level at which this program serves. A new catalog has all features up to it,
// and [Baseline.Finalize] gives them to the catalog of an earlier release. No other code asks for these features.
const BaselineLevel uint16 = 5

// keyBaselineSnapshot exists from the finalization of the baseline until the next snapshot is kept.
const keyBaselineSnapshot = "baseline-snapshot"

// Baseline raises the catalog of an earlier release to [BaselineLevel].
type Baseline struct{ c *Catalog }

// EarlierBrokers is the refusal of [Baseline.Finalize] while brokers that lack one of its features are registered.
type EarlierBrokers struct{ Brokers []meta.BrokerID }

func (e *EarlierBrokers) Error() string {
	return fmt.Sprintf("these brokers lack features of format level %d: %s; stop them, or upgrade all brokers to release 0.5.0 first", BaselineLevel, e.Names())
}

// Names returns the names of the brokers, separated by commas.
func (e *EarlierBrokers) Names() string { return joinBrokers(e.Brokers) }

// Missing returns the features of the baseline that are not finalized, sorted. It does no I/O, and knows those that
// were finalized when the catalog was opened, or when [Baseline.Check] or [Baseline.Finalize] last returned.
func (b Baseline) Missing() []string {
	return slices.DeleteFunc(featuresUpTo(BaselineLevel), b.c.Enabled)
}

// Check returns an [*EarlierBrokers] if [Baseline.Finalize] would be refused now. It changes nothing in the store.
func (b Baseline) Check(ctx context.Context) error {
	if err := b.c.Features().load(ctx); err != nil {
		return err
	}
	brokers, err := b.c.Brokers().List(ctx)
	if err != nil {
		return err
	}
	var earlier []meta.BrokerID
	missing := b.Missing()
	for _, broker := range brokers {
		lacks := func(feature string) bool { return !slices.Contains(broker.Features, feature) }
		if slices.ContainsFunc(missing, lacks) {
			earlier = append(earlier, broker.ID)
		}
	}
	if len(earlier) > 0 {
		return &EarlierBrokers{Brokers: earlier}
	}
	return nil
}

// Finalize finalizes the missing features in one transaction, which cannot be undone. From then on, a program that
// lacks one can neither open the catalog nor register. Any number of brokers may call it at once.
func (b Baseline) Finalize(ctx context.Context) error {
	err := b.c.apply(ctx, "finalize the features of the baseline", func() (kvstore.Transaction, error) {
		// The counter is read before the brokers, so a registration that Check misses makes the comparison fail.
		_, sameBrokers, _, err := b.c.counter(ctx, keyRegistrations)
		if err != nil {
			return kvstore.Transaction{}, err
		}
		if err := b.Check(ctx); err != nil {
			return kvstore.Transaction{}, err
		}
		missing := b.Missing()
		if len(missing) == 0 {
			return kvstore.Transaction{}, nil
		}
		level := max(b.c.Level(), BaselineLevel)
		t := absent(featureRows(missing, level))
		t.If = append(t.If, sameBrokers...)
		// The level is written even if it stays the same, because that makes the journal begin a checkpoint.
		t.Then = append(t.Then, kvstore.Op{Key: keyLevel, Value: encodeNumber(uint64(level))})
		t.Then = append(t.Then, kvstore.Op{Key: keyBaselineSnapshot, Value: encodeNumber(uint64(level))})
		return t, nil
	})
	if err != nil {
		return err
	}
	return b.c.Features().load(ctx)
}

// NeedsSnapshot reports whether no snapshot has been kept since [Baseline.Finalize] changed the catalog.
func (b Baseline) NeedsSnapshot(ctx context.Context) (bool, error) {
	_, found, _, err := b.c.kv.Get(ctx, keyBaselineSnapshot)
	return found, err
}

// featuresUpTo returns the sorted names of the known features that a format level covers.
func featuresUpTo(level uint16) []string {
	features := KnownFeatures()
	maps.DeleteFunc(features, func(_ string, needed uint16) bool { return needed > level })
	return slices.Sorted(maps.Keys(features))
}

// featureRows returns the operations that record features as finalized in a cluster of a format level.
func featureRows(names []string, level uint16) []kvstore.Op {
	ops := make([]kvstore.Op, len(names))
	for i, name := range names {
		ops[i] = kvstore.Op{Key: featureKey(name), Value: encodeNumber(uint64(level))}
	}
	return ops
}
