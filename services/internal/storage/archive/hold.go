package archive

import (
	"context"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
)

// Retention and compaction wait for the records that a queue has not finished or a feed has not copied.
//
// A shard that is awake looks at its hold again every minute. The progress of a queue or a feed is an entry in the
// shard's log, and so wakes a hibernating one. Only the end of a feed leaves no entry, so a hibernating shard that waits
// for a feed is woken every maxExpiryWait.

const (
	holdRecheck = time.Minute
	// noteTimeout bounds the write of a [catalog.Hold], for which the shard's next round waits.
	noteTimeout = 2 * time.Second
)

// Held says that the records from an offset on are still needed.
type Held struct {
	From meta.Offset // It is [meta.MaxOffset] if the shard has no holder.
	By   catalog.Holder
}

// trimUnheld trims the records between two offsets, as far as nothing holds them. It returns the new start offset,
// and sets r.hold if that is below to.
func (r *round) trimUnheld(ctx context.Context, m *tiering.Manifest, start, to meta.Offset) (meta.Offset, error) {
	held := r.shard.Held()
	if held.From > start {
		if err := r.shard.CompleteHolders(ctx); err != nil {
			r.delayed = true
			return start, fmt.Errorf("finding the queues and feeds that need the records: %w", err)
		}
		held = r.shard.Held()
	}
	if held.From < to {
		r.hold = held
		to = held.From
	}
	if to <= start {
		return start, nil
	}
	if err := r.shard.PassGaps(ctx, to); err != nil {
		return start, err
	}
	// A trim of slices alone waits for the shard's next pack. Each would cost an upload otherwise.
	// So does a trim up to a hold: the round of its upload would trim again, for as long as the holder makes progress.
	passive := r.isHeld() || r.shared && !trimsSegment(m, to)
	trim := &replica.Propose{Kind: replica.ProposeTrim, Start: to, KeepJobs: true, Passive: passive}
	_, err := r.shard.Propose(ctx, trim, trimBytes)
	return to, err
}

// isHeld reports whether this round has left expired records to a holder.
func (r *round) isHeld() bool { return r.hold.By != catalog.Holder{} }

// heldWakeTime returns when a shard whose expired records are held must wake, or 0.
func (r *round) heldWakeTime() meta.Micros {
	if r.shard.Held() != r.hold {
		return AtOnce // The holder has made progress since retention was applied.
	}
	if r.hold.By.Feed != "" {
		return meta.MicrosOf(r.a.opts.Now().Add(maxExpiryWait))
	}
	return 0
}

// noteHold brings the catalog's note of the shard up to date. The round has applied the given settings.
func (r *round) noteHold(ctx context.Context, applied catalog.StreamConfig, trimmed bool) {
	var note catalog.Hold
	if r.isHeld() {
		note = catalog.Hold{Shard: r.id, Holder: r.hold.By, Retention: catalog.RetentionOf(applied)}
	}
	last, known := r.a.noted.Load(r.t)
	if known && last == note {
		return
	}
	if !known && !r.isHeld() && !trimmed && r.shard.Held().From == meta.MaxOffset {
		return // Records that were held for a holder which is gone would have been trimmed now.
	}
	ctx, cancel := context.WithTimeout(ctx, noteTimeout)
	defer cancel()
	notes := r.a.opts.Catalog.Holds()
	var err error
	if r.isHeld() {
		err = notes.Note(ctx, note)
	} else {
		err = notes.Clear(ctx, r.id)
	}
	if err != nil {
		r.a.opts.Logger.Debug("noting a hold on retention failed; trying again", "shard", r.id.String(), "error", err)
		r.a.noted.Store(r.t, unknownNote{})
		r.delayed = true
		r.t.expireAfter(settingsAge)
		return
	}
	r.t.mu.Lock()
	defer r.t.mu.Unlock()
	if r.t.has(flagServing) {
		r.a.noted.Store(r.t, note)
	}
}

// unknownNote stands for a note whose write has failed.
type unknownNote struct{}
