package catalog

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Features lists and finalizes the features of the cluster. [Catalog.Enabled] and [Catalog.Require] ask for a single one.
type Features struct{ c *Catalog }

// Implements says what this program can do: the names of its features, sorted, and the
// highest format level that it reads and writes.
func (c *Catalog) Implements() (features []string, level uint16) {
	for name := range c.opt.Features {
		features = append(features, name)
	}
	slices.Sort(features)
	return features, c.opt.maxLevel()
}

func (o Options) maxLevel() uint16 { return Most(o.Features) }

// Most is the highest format level that a program with these features writes.
func Most(features map[string]uint16) uint16 {
	level := Level
	for _, l := range features {
		level = max(level, l)
	}
	return level
}

// Lacking says which registered brokers stand in a feature's way. It is a
// meta.ErrInvalid.
type Lacking struct {
	Feature string
	Brokers []meta.BrokerID
}

func (e *Lacking) Error() string {
	return fmt.Sprintf("feature %s is missing on %s: upgrade them first, or stop them permanently", e.Feature, joinBrokers(e.Brokers))
}

func joinBrokers(ids []meta.BrokerID) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = string(id)
	}
	return strings.Join(names, ", ")
}

// Is makes it a meta.ErrInvalid.
func (e *Lacking) Is(kind error) bool { return kind == meta.ErrInvalid }

// Finalize makes a feature binding, one way, and raises the format level to the
// feature's. It is refused ([Lacking]) while a registered broker lacks the feature, and
// compares the registration counter that it looked at; afterwards the registration of a
// broker without it is refused. meta.ErrNotFound when nobody implements it.
func (x Features) Finalize(ctx context.Context, name string) error {
	if err := meta.ValidateNamespace(name); err != nil {
		return meta.Invalidf("feature name %q is invalid: use 1 to 200 characters of a-z 0-9 . _ -", clip(name))
	}
	_, err := change(ctx, x.c, "finalize feature "+name, func() (struct{}, error) {
		none := struct{}{}
		_, found, _, err := x.c.kv.Get(ctx, featureKey(name))
		if err != nil || found {
			return none, err
		}
		_, guard, _, err := x.c.counter(ctx, keyRegistrations)
		if err != nil {
			return none, err
		}
		brokers, err := x.c.Brokers().List(ctx)
		if err != nil {
			return none, err
		}
		if err := x.ready(name, brokers); err != nil {
			return none, err
		}
		level := max(x.c.Level(), x.c.opt.Features[name])
		ops := featureRows([]string{name}, level)
		if level > x.c.Level() {
			ops = append(ops, kvstore.Op{Key: keyLevel, Value: encodeNumber(uint64(level))})
		}
		if name == FeatureSafeDefaults {
			ops = append(ops, noteRetentionOfTables())
		}
		r, err := x.c.commitJournaled(ctx, kvstore.Transaction{If: append(guard, kvstore.Unchanged(featureKey(name), 0, nil)...), Then: ops})
		if err == nil && !r.Applied {
			err = errRaced
		}
		if err == nil {
			x.c.level.Store(uint32(level))
		}
		return none, err
	})
	if err != nil {
		return err
	}
	return x.load(ctx)
}

// ready says why a feature can't be finalized with these brokers registered, or nil.
func (x Features) ready(name string, brokers []BrokerRow) error {
	level, known := x.c.opt.Features[name]
	lacking := &Lacking{Feature: name}
	for _, b := range brokers {
		if !slices.Contains(b.Features, name) || b.Level < level {
			lacking.Brokers = append(lacking.Brokers, b.ID)
		}
	}
	switch {
	case !known && len(lacking.Brokers) == len(brokers):
		return meta.Errorf(meta.ErrNotFound, "no broker implements a feature %q: `varve feature list` shows the features", name)
	case len(lacking.Brokers) > 0:
		return lacking
	case !known:
		return meta.Errorf(meta.ErrFormatLevel, "this program does not implement feature %s: upgrade it", name)
	}
	return nil
}

// List lists the finalized features by name.
func (x Features) List(ctx context.Context) ([]string, error) {
	items, _, err := readAll(ctx, x.c.kv, dirFeatures)
	names := make([]string, 0, len(items))
	for _, kv := range items {
		names = append(names, kv.Key[len(dirFeatures):])
	}
	return names, err
}

func (x Features) checkBroker(ctx context.Context, row BrokerRow) error {
	names, err := x.List(ctx)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !slices.Contains(row.Features, name) {
			return meta.Errorf(meta.ErrFormatLevel, "broker %s does not implement feature %s, which this cluster has finalized: start a release that does", row.ID, name)
		}
	}
	return nil
}

// AbsentBrokers lists, by id, the brokers that have started in this cluster at some time and
// are not registered now. Their releases are not known, so a finalization may lock them out.
func (x Features) AbsentBrokers(ctx context.Context) ([]meta.BrokerID, error) {
	started, _, err := readAll(ctx, x.c.kv, dirCopies)
	if err != nil {
		return nil, err
	}
	registered, err := x.c.Brokers().List(ctx)
	if err != nil {
		return nil, err
	}
	var absent []meta.BrokerID
	for _, kv := range started {
		row, err := decodeCopy(kv)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(registered, func(b BrokerRow) bool { return b.ID == row.Broker }) {
			absent = append(absent, row.Broker)
		}
	}
	slices.Sort(absent)
	return slices.Compact(absent), nil
}
