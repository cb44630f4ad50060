package catalog

import (
	"context"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
)

// Enabled reports whether a feature is known to be finalized. It does no I/O and is cheap enough
// for a hot path. It turns true shortly after a finalization, provided that [Features.Follow]
// runs, and never turns false again. Brokers learn of a finalization at different moments, so
// only writers may depend on it: a reader always accepts both formats.
func (c *Catalog) Enabled(feature string) bool {
	_, ok := c.enabled.Load(feature)
	return ok
}

// Require returns nil if a feature is finalized, and a [*NotFinalized] if it is not. It reads the
// catalog before it refuses, so a call that follows a finalization always succeeds. The operation
// is a phrase such as "repairing a stream".
func (c *Catalog) Require(ctx context.Context, feature, operation string) error {
	if c.Enabled(feature) {
		return nil
	}
	if err := c.Features().load(ctx); err != nil {
		return fmt.Errorf("%s: reading the cluster's features: %w", operation, err)
	}
	if !c.Enabled(feature) {
		return &NotFinalized{Feature: feature, Operation: operation}
	}
	return nil
}

// NotFinalized is the error of a call that needs a feature which the cluster has not finalized.
// It is a meta.ErrInvalid, so clients do not retry it.
type NotFinalized struct {
	Feature   string
	Operation string
}

func (e *NotFinalized) Error() string {
	return fmt.Sprintf("%s needs feature %s, which this cluster has not finalized: upgrade every broker, then run `varve feature finalize --all`", e.Operation, e.Feature)
}

// Is makes the error a meta.ErrInvalid.
func (e *NotFinalized) Is(kind error) bool { return kind == meta.ErrInvalid }

// Follow keeps [Catalog.Enabled] and [Catalog.Level] current until ctx ends. It passes each
// failure to read the catalog to failed, and tries again a second later.
func (x Features) Follow(ctx context.Context, failed func(error)) {
	var seen meta.Revision
	for ctx.Err() == nil {
		at, err := x.c.Changed(ctx, areaFeatures, seen)
		if err == nil {
			err = x.load(ctx)
		}
		if err == nil {
			seen = at
		} else if ctx.Err() == nil {
			failed(err)
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
			}
		}
	}
}

// load reads the finalized features. It reloads the format level first, so that a
// feature is never enabled before its level is in effect.
func (x Features) load(ctx context.Context) error {
	names, err := x.List(ctx)
	if err != nil || len(names) == 0 {
		return err
	}
	if err := x.c.ReloadLevel(ctx); err != nil {
		return err
	}
	for _, name := range names {
		x.c.enabled.Store(name, struct{}{})
	}
	return nil
}
