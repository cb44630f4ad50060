package tiering

import (
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
)

// ErrUnreadable says that archived records cannot be read because their object is in an
// archived storage class. The error also wraps the store's [bucket.ErrArchived], which says
// what an operator has to do.
var ErrUnreadable = meta.Errorf(meta.ErrUnavailable, "archived records cannot be read")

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

// unreadable marks the refusal of an archived object as an [ErrUnreadable], and returns
// other errors as they are. Readers must outlast other refusals, such as those during a
// rotation of credentials.
func unreadable(err error) error {
	if !errors.Is(err, bucket.ErrArchived) {
		return err
	}
	return meta.Errorf(ErrUnreadable, "%w", err)
}
