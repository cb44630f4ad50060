package upkeep

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering"
)

// tidyEvery is how often the bucket is searched for incomplete uploads of a killed process.
const tidyEvery = 24 * time.Hour

// Housekeeper removes deleted snapshots and aborts incomplete uploads.
// Work that fails is found again in the next round.
type Housekeeper struct {
	opts HousekeeperOptions
	wake chan struct{}
}

// HousekeeperOptions configure a [Housekeeper]. All fields are required.
type HousekeeperOptions struct {
	Interval       time.Duration
	CleanSnapshots func(context.Context) error
	Store          *tiering.Store
}

// NewHousekeeper returns a housekeeper that is not running yet.
func NewHousekeeper(opts HousekeeperOptions) *Housekeeper {
	return &Housekeeper{opts: opts, wake: make(chan struct{}, 1)}
}

// Wake starts a round now.
func (h *Housekeeper) Wake() { job.Notify(h.wake) }

// Run works until ctx ends. It begins at once, because the last stop may have interrupted the removal of a snapshot.
func (h *Housekeeper) Run(ctx context.Context) error {
	snapshots := job.Periodic{Name: job.Housekeeping, Pass: h.cleanSnapshots, Every: h.opts.Interval, Wake: h.wake, Patience: time.Hour}
	// A bucket may not allow this, and then only keeps some garbage. That is no reason for an alert.
	uploads := job.Periodic{Name: job.Housekeeping, Pass: h.abortUploads, Every: tidyEvery, Patience: math.MaxInt64}
	return job.RunAll(ctx, snapshots.Run, uploads.Run)
}

func (h *Housekeeper) cleanSnapshots(ctx context.Context) error {
	defer job.Begin(ctx, job.Housekeeping)()
	if err := h.opts.CleanSnapshots(ctx); err != nil {
		return fmt.Errorf("removing deleted snapshots: %w", err)
	}
	return nil
}

func (h *Housekeeper) abortUploads(ctx context.Context) error {
	defer job.Begin(ctx, job.Housekeeping)()
	if _, err := h.opts.Store.Tidy(ctx); err != nil {
		return fmt.Errorf("aborting incomplete uploads: %w", err)
	}
	return nil
}
