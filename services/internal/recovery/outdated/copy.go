package outdated

import (
	"context"
	"errors"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
)

// This file recognizes the opposite of an outdated catalog: a copy of the bucket that lacks the cluster's last writes.

// ErrBucket says that the bucket is older than the catalog. It is a [meta.ErrForeign].
var ErrBucket = meta.Errorf(meta.ErrForeign, "the bucket is an outdated copy")

func refuseCopy(b bucket.Bucket, missing string) error {
	return fmt.Errorf("%w: %s lacks %s, so it may lack records too, and nothing was written to it or deleted. "+
		"Start with the original bucket in --objects. To move to a copy, stop all brokers first, and then copy the whole bucket again",
		ErrBucket, b.Location(), missing)
}

// AcceptBucket ends all proofs that a bucket is outdated, by writing a checkpoint of the journal to it.
func AcceptBucket(ctx context.Context, cat *catalog.Catalog, store *tiering.Store) error {
	head, _, err := cat.Journal().Head(ctx)
	if err != nil {
		return err
	}
	if head.Checkpoint == 0 {
		return nil
	}
	return journal.Checkpoint(ctx, cat, store)
}

// Upload is a pack that a broker has uploaded. The zero value stands for none.
type Upload struct {
	Key string `json:"key"`
	// After is a revision that the catalog had reached before the upload.
	After meta.Revision `json:"after"`
}

// CheckMoved returns an [ErrBucket] if a bucket at a new location lacks the journal, the catalog's root of the packs,
// or a broker's last upload. At the old location these would be damage, which the cluster repairs or reports.
func CheckMoved(ctx context.Context, cat *catalog.Catalog, b bucket.Bucket, generation uint32, last Upload) error {
	setback, err := cat.Setbacks().Get(ctx)
	if err != nil {
		return err
	}
	if setback.Unchecked {
		return nil
	}
	found, err := journal.Compare(ctx, cat, b, generation)
	if err != nil {
		return unlessUnreadable(err)
	}
	if found.Absent {
		return refuseCopy(b, "the folder "+journal.Folder)
	}
	if setback.Recovered != 0 { // The catalog uses revisions again, and may have missed roots.
		return nil
	}
	return unlessUnreadable(checkPacks(ctx, cat, b, last))
}

// checkPacks relies on the rule that a pack or a root is deleted only after the catalog has committed a later root.
// It ignores what precedes the journal's checkpoint: the bucket has that checkpoint, or an operator has adopted it.
func checkPacks(ctx context.Context, cat *catalog.Catalog, b bucket.Bucket, last Upload) error {
	head, _, err := cat.Journal().Head(ctx)
	if err != nil {
		return err
	}
	root, err := cat.Packs().Root(ctx)
	if err != nil {
		return err
	}
	var anyOf []string
	switch {
	case last.Key != "" && last.After >= root.Revision && last.After > head.Checkpoint:
		anyOf = []string{last.Key}
	case root.Upload != "" && root.Revision > head.Checkpoint:
		anyOf = []string{root.Upload, pack.RootID{Generation: root.Generation, Number: root.Number}.String()}
	default:
		return nil
	}
	for _, key := range anyOf {
		if _, err := b.Head(ctx, key); !errors.Is(err, bucket.ErrNotExist) {
			return err
		}
	}
	now, err := cat.Packs().Root(ctx)
	if err != nil {
		return err
	}
	if now != root { // Other brokers are running.
		return nil
	}
	return refuseCopy(b, "the object "+anyOf[0])
}
