package api

import (
	"context"

	"github.com/varve-io/varve/meta"
)

// Unrecorded returns the error of a delete that has taken effect, and that the bucket does not have yet. Done is a
// clause such as "stream app/orders is deleted".
func Unrecorded(done string) error {
	return OutcomeUnknown(meta.Errorf(meta.ErrUnavailable,
		"%s, but the bucket has not recorded that yet, so a restore could undo it: repeat the request when the bucket is reachable; "+
			"`varve cluster status` says what is wrong with it", done))
}

// AwaitDeletes fails unless the bucket has recorded all earlier deletes. A protocol calls it before it answers the
// repetition of a delete with "not found", which its client takes for a success.
func (s Server) AwaitDeletes(ctx context.Context) error {
	if !s.core.Broker.Journal().Save(ctx) {
		return Unrecorded("it does not exist, and may have been deleted")
	}
	return nil
}
