package table

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
)

// This file charges entries to the response of a request before their values are loaded.

// entryOverhead is the approximate memory of an entry and of its message, beside the key and the value.
const entryOverhead = 256

// memoryOf returns what entries take until they have been sent.
func memoryOf(entries []Entry, values bool) (bytes int64) {
	for i := range entries {
		e := &entries[i]
		bytes += entryOverhead + budget.Copies*int64(len(e.Key))
		if values {
			bytes += budget.Copies * int64(max(e.size, len(e.Value)))
		}
	}
	return bytes
}

// keep charges entries that need no read.
func keep(ctx context.Context, bytes int64) error {
	reserved, err := budget.Reserve(ctx, budget.Local, bytes)
	reserved.Keep(bytes)
	return err
}

// reserve takes the memory for entries, and for the batch from which they are being copied.
func (l *leader) reserve(ctx context.Context, cursor Cursor, from meta.Offset, bytes int64) (budget.Reservation, error) {
	source := budget.Local
	if cursor.Archived(from) {
		source = budget.Remote
	}
	reserved, err := budget.Reserve(ctx, source, bytes+int64(max(l.config.Load().BatchLimit(), batch.MaxBatch)))
	if err != nil {
		return reserved, l.readFailed(err)
	}
	return reserved, nil
}
