package archive

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// shorten ends a sealed range after about one segment's bytes, and returns it with its size.
// After an outage of the bucket a tail may be many times that size. A single object would take
// too long to upload, and the log could drop nothing until the upload ended.
//
// The state at the new end is folded from before, the state of the previous range in flight,
// or from the last manifest's state if before is nil.
func (p *pipeline) shorten(ctx context.Context, seal replica.Seal, before []byte) (replica.Seal, int64, error) {
	tail, limit, rep := p.unsealed(), p.segmentBytes, p.shard.Replica()
	end, err := readableEnd(seal, rep.Corruption)
	if err != nil {
		return seal, 0, err
	}
	if end == seal.End && tail <= limit+limit/2 { // This avoids two segments of very different size.
		return seal, tail, nil
	}
	fold, err := p.refold(ctx, seal, before, rep.Expiry)
	if err != nil {
		return seal, 0, err
	}
	size := int64(0)
	seal.End = end
	for e, err := range p.t.log().entries(ctx, seal.Start, seal.End) {
		if err != nil {
			return seal, 0, err
		}
		if err := fold.Apply(&e); err != nil {
			return seal, 0, err
		}
		if size += int64(e.Size()); size >= limit {
			seal.End = e.LSN + 1
			break
		}
	}
	st := fold.State()
	seal.NextOffset, seal.StartOffset, seal.State = st.NextOffset(), st.StartOffset(), st.Encode()
	return seal, size, nil
}

// refold returns the fold of the log up to the start of a sealed range.
func (p *pipeline) refold(ctx context.Context, seal replica.Seal, before []byte, expiry time.Duration) (*replica.Refold, error) {
	st := p.shard.Status()
	afterBase := st.Start == seal.Start && st.Row.Base.Through+1 == seal.Start && st.Row.Base.Mark == seal.Parent
	if before != nil {
		return replica.NewRefold(before, expiry)
	}
	parent, err := p.t.sealParent(ctx, seal)
	if err != nil {
		return nil, err
	}
	if parent == nil {
		return replica.NewRefold(nil, expiry)
	}
	fold, err := replica.NewRefold(parent.State, expiry)
	if err == nil && (afterBase || parent.ArchivedEnd != seal.Start) {
		fold.Rebase(seal.Start-1, seal.Parent) // This is the first mark after a base.
	}
	return fold, err
}

// readableEnd returns where a sealed range must end to be readable, or an error if its first
// entry is corrupt.
func readableEnd(seal replica.Seal, c *Corruption) (meta.LSN, error) {
	switch {
	case c == nil || c.Next <= seal.Start:
		return seal.End, nil
	case c.First <= seal.Start:
		return 0, c.Err
	default:
		return min(c.First, seal.End), nil
	}
}
