package sdk

import (
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

var errLineageChanged error = lineageChanged{}

// lineageChanged says that a session's pages changed their lineage. For a read that gives up
// at that moment it is an [ErrStreamDeleted], like any other page of the wrong history.
type lineageChanged struct{}

func (lineageChanged) Error() string        { return "the shard's lineage changed during the read" }
func (lineageChanged) Is(target error) bool { return target == ErrStreamDeleted }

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
		return &Error{Op: r.op(), Retryable: true, Applied: AppliedNo, Err: errLineageChanged}
	}
	r.lineage = p.GetLineage()
	return nil
}
