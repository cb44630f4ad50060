package catalog

import (
	"context"

	"github.com/varve-io/varve/meta/internal/readscope"
)

// Recent returns a context whose reads may miss what other processes have committed in the last quarter
// of a second. That saves their round trip while the catalog is busy. They still show everything that this
// process has read, written or been told by a watch.
func Recent(ctx context.Context) context.Context { return readscope.AllowRecent(ctx) }
