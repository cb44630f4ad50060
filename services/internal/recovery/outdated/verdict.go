package outdated

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
)

// ErrCatalog says that the catalog is older than the data. It is a [meta.ErrForeign].
var ErrCatalog = meta.Errorf(meta.ErrForeign, "the catalog is older than the cluster's data")

var errRecovered = errors.New("the catalog was recovered from one member while this broker ran: start the broker again, so that it compares its log with that catalog")

// watchRetry is the pause after a failure to read the catalog.
const watchRetry = time.Second

func refusal(proof string) error {
	return fmt.Errorf("%w, as after a backup or a volume snapshot was put in its place: %s. "+
		"Using it would lose records and bring deleted streams back, so stop all brokers. "+
		"If the current data directories still exist, put them back. "+
		"Otherwise give every broker an empty data directory, start all but one with --await-restore, "+
		"and on that one run `varve restore` with each old directory as --logs", ErrCatalog, proof)
}

// condemn stores a proof, so that it also stops the brokers that have none, and returns the refusal.
// Object is the key of the object on which the proof rests, or empty.
func condemn(ctx context.Context, cat *catalog.Catalog, proof, object string) error {
	return errors.Join(refusal(proof), cat.Setbacks().NoteOutdated(ctx, proof, object))
}

// readSetback fails with the refusal if a broker has stored a proof.
func readSetback(ctx context.Context, cat *catalog.Catalog) (catalog.Setback, error) {
	setback, err := cat.Setbacks().Get(ctx)
	if err != nil {
		return setback, err
	}
	if setback.Outdated != "" {
		return setback, refusal(setback.Outdated)
	}
	return setback, nil
}

// Watch returns an [ErrCatalog] once any broker has found a proof, and nil when ctx ends. It also fails
// after a later recovery than the one that [CheckLog] has returned.
func Watch(ctx context.Context, cat *catalog.Catalog, recovered meta.Revision) error {
	return job.Periodic{
		Name: job.Recovery, Delay: job.UntilWoken, Await: job.Changes(cat.Changed, catalog.AreaSetback), Retry: job.Constant(watchRetry),
		Pass: func(ctx context.Context) error {
			setback, err := cat.Setbacks().Get(ctx)
			switch {
			case err != nil:
				return err
			case setback.Outdated != "":
				return job.End(refusal(setback.Outdated))
			case setback.Unchecked, setback.Recovered > recovered:
				return job.End(errRecovered)
			}
			return nil
		},
	}.Run(ctx)
}
