package journal

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering/bucket"
)

// This file records in the bucket how far the catalog has got, and compares a catalog with that.

const (
	// stopTimeout is how long the bucket can delay a broker's shutdown.
	stopTimeout = time.Second
	// maxCompared bounds the entries that [Compare] reads.
	maxCompared = 8
)

// NoteProgress says that a shard has changed in a way that an older copy of the catalog would undo.
// It does not block, and may be called under any lock.
func (w *Writer) NoteProgress() {
	job.Notify(w.progress)
}

// RunProgress follows each [Writer.NoteProgress] with two entries, until ctx ends. The second begins beyond
// the head of every earlier copy of the catalog. While progress continues, the brokers together write
// about one entry in each interval.
func (w *Writer) RunProgress(ctx context.Context) error {
	var last time.Time
	var noted meta.Revision
	var unread error
	return job.Periodic{
		Name: job.Journal, Delay: job.UntilWoken, Quiet: true, Patience: job.DefaultPatience + w.opts.Interval,
		Await: func(ctx context.Context) error {
			select {
			case <-w.progress:
				noted, unread = w.opts.Catalog.Revision(ctx)
				job.Sleep(ctx, w.opts.Interval-time.Since(last))
			case <-ctx.Done():
			}
			return nil
		},
		Pass: func(ctx context.Context) error {
			err := unread
			if err == nil {
				err = w.extend(ctx, noted)
			}
			if err == nil && len(w.progress) == 0 { // Otherwise the next round writes the second entry.
				err = w.addEntry(ctx)
			}
			last = time.Now()
			if err != nil && ctx.Err() == nil {
				w.failures.Inc()
				w.NoteProgress()
			}
			return err
		},
	}.Run(ctx)
}

// RecordStop writes two entries for a broker that stops. A failure only makes an older catalog harder to recognize.
func (w *Writer) RecordStop(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	if w.addEntry(ctx) == nil {
		_ = w.addEntry(ctx)
	}
}

func (w *Writer) addEntry(ctx context.Context) error {
	now, err := w.opts.Catalog.Revision(ctx)
	if err != nil {
		return err
	}
	return w.extend(ctx, now)
}

// extend writes an entry, unless another broker has written one that reaches a revision.
func (w *Writer) extend(ctx context.Context, reach meta.Revision) error {
	defer job.Begin(ctx, job.Journal)()
	return w.opts.Catalog.Journal().Extend(ctx, reach, putEntry(ctx, w.opts.Store))
}

// Comparison says how the journal in a bucket differs from the catalog's head. At most one field is set.
type Comparison struct {
	// Ahead is the key of an intact part of an entry that this catalog cannot have written.
	Ahead string
	// Behind says that the journal ends before the head, and Absent that the generation has no entries at all.
	Behind, Absent bool
}

// Compare compares the journal in a bucket with the catalog.
//
// The head moves only after its entry is stored, and an entry is deleted only after a later one is. So the
// cluster's own bucket always has an entry that reaches the head.
func Compare(ctx context.Context, cat *catalog.Catalog, b bucket.Bucket, generation uint32) (Comparison, error) {
	head, _, err := cat.Journal().Head(ctx)
	if err != nil {
		return Comparison{}, err
	}
	reaching, err := entriesAfter(ctx, b, generation, max(head.Revision-1, 0))
	if err != nil {
		return Comparison{}, err
	}
	if len(reaching) == 0 && head.Checkpoint != 0 {
		all, err := KeysAfter(ctx, b, generation, 0)
		if err != nil {
			return Comparison{}, err
		}
		return Comparison{Behind: len(all) > 0, Absent: len(all) == 0}, nil
	}
	later := slices.DeleteFunc(reaching, func(id entryID) bool { return id.revision <= head.Revision })
	key, err := ahead(ctx, cat, b, later)
	return Comparison{Ahead: key}, err
}

// ahead returns the key of an intact part of one of the entries that this catalog cannot have written, or "".
//
// An entry ends at a revision that its writer had read, and begins at a head that its writer had read.
// Neither ever goes back, so an entry beyond either comes from a later state of the catalog. The head is
// the stronger proof: it moves only with the journal, whereas the revision moves whenever brokers run.
func ahead(ctx context.Context, cat *catalog.Catalog, b bucket.Bucket, later []entryID) (string, error) {
	if len(later) == 0 {
		return "", nil
	}
	// Other brokers may have written the listed entries just now, so the catalog is read after the listing.
	head, _, err := cat.Journal().Head(ctx)
	if err != nil {
		return "", err
	}
	revision, err := cat.Revision(ctx)
	if err != nil {
		return "", err
	}
	for _, id := range slices.Backward(later[max(0, len(later)-maxCompared):]) {
		if id.revision <= revision && id.after <= head.Revision {
			continue
		}
		key, err := intactCopy(ctx, b, id)
		if err != nil {
			return "", err
		}
		if key != "" {
			return key, nil
		}
	}
	return "", nil
}

// KeysAfter lists the objects of a generation's entries that end after a revision.
func KeysAfter(ctx context.Context, b bucket.Bucket, generation uint32, revision meta.Revision) (keys []string, _ error) {
	prefix := fmt.Sprintf("%s%016x-", Folder, generation)
	for info, err := range b.List(ctx, prefix, fmt.Sprintf("%s%016x", prefix, revision)) {
		if err != nil {
			return nil, fmt.Errorf("listing %s: %w", Folder, err)
		}
		if id, ok := parseKey(info.Key); ok && id.revision > revision {
			keys = append(keys, info.Key)
		}
	}
	return keys, nil
}

// entriesAfter is [KeysAfter] that returns the entries, oldest first.
func entriesAfter(ctx context.Context, b bucket.Bucket, generation uint32, revision meta.Revision) (ids []entryID, _ error) {
	keys, err := KeysAfter(ctx, b, generation, revision)
	for _, key := range keys {
		id, _ := parseKey(key)
		ids = append(ids, id)
	}
	slices.SortFunc(ids, entryID.compare)
	return slices.Compact(ids), err
}

// intactCopy returns the key of a copy of an entry's first part that has the right name and checksum, or "".
func intactCopy(ctx context.Context, b bucket.Bucket, id entryID) (string, error) {
	for _, suffix := range copies() {
		_, err := loadPart(ctx, In(b), id.partName(0), suffix)
		if err == nil {
			return id.partName(0) + suffix, nil
		}
		if !errors.Is(err, bucket.ErrNotExist) && !damaged(err) {
			return "", err
		}
	}
	return "", nil
}
