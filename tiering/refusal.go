package tiering

import (
	"errors"

	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/internal/download"
)

// ErrUnreadable says that archived records cannot be read because their object is in an
// archived storage class. The error also wraps the store's [bucket.ErrArchived], which says
// what an operator has to do.
var ErrUnreadable = download.ErrUnreadable

// maxRefusals is how many refusals end a retry loop. The first few are retried because
// credentials are looked up again after each, which covers a rotation.
const maxRefusals = 4

// untilRefused returns the condition for one retry loop. It retries temporary errors, and
// stops when the object store keeps refusing.
func untilRefused() func(error) bool {
	refusals := 0
	return func(err error) bool {
		if errors.Is(err, bucket.ErrRefused) {
			refusals++
		}
		return refusals < maxRefusals && passing(err)
	}
}
