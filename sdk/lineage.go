package sdk

import (
	"errors"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

var errLineageChanged = errors.New("the shard has gone on in another lineage")

// followLineage moves the reader to a page's later lineage if the server has checked the
// reader's position against it, which it does when a session opens. If the lineage changes
// within a session, the error makes the reader open another.
func (r *reader) followLineage(p *varvev1.ReadResponse) error {
	checked := r.resumed
	r.resumed = false
	if p.GetIncarnation() != r.incarnation || p.GetLineage() <= r.lineage {
		return nil
	}
	if !checked {
		return &Error{Op: r.op(), Retryable: true, Err: errLineageChanged}
	}
	r.lineage = p.GetLineage()
	return nil
}
