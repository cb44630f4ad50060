package broker

import (
	"context"

	"github.com/varve-io/varve/services/internal/replica"
)

// shorten ends a sealed range after about as many bytes as a segment should hold.
// A tail may be many times that: what came in while the bucket was away. One
// object of it would take too long to upload in one go, and would let the log drop
// nothing before all of it is up. The state at the earlier end is folded again from
// before, the state of the previous range in flight, or if that is nil from the last manifest's.
// Tail is the size of the range in the log; the size of the result is returned too.
func (s *shard) shorten(ctx context.Context, seal replica.Seal, before []byte, tail, most int64) (replica.Seal, int64, error) {
	end, err := s.readableEnd(seal)
	if err != nil {
		return seal, 0, err
	}
	if end == seal.End && tail <= most+most/2 { // avoids two segments of very different size
		return seal, tail, nil
	}
	fold, err := s.refold(ctx, seal, before)
	if err != nil {
		return seal, 0, err
	}
	size := int64(0)
	seal.End = end
	for e, err := range s.entries(ctx, seal.Start, seal.End) {
		if err != nil {
			return seal, 0, err
		}
		if err := fold.Apply(&e); err != nil {
			return seal, 0, err
		}
		if size += int64(e.Size()); size >= most {
			seal.End = e.LSN + 1
			break
		}
	}
	st := fold.State()
	seal.NextOffset, seal.StartOffset, seal.State = st.NextOffset(), st.StartOffset(), st.Encode()
	return seal, size, nil
}

// refold returns the fold of the log up to the start of a sealed range.
func (s *shard) refold(ctx context.Context, seal replica.Seal, before []byte) (*replica.Refold, error) {
	s.mu.Lock()
	expiry := s.core().Expiry()
	afterBase := s.durable.View().Start == seal.Start && s.row.Base.Through+1 == seal.Start && s.row.Base.Mark == seal.Parent
	s.mu.Unlock()
	if before != nil {
		return replica.NewRefold(before, expiry)
	}
	parent, err := s.parent(ctx, replica.MarkRef{LSN: seal.End, Parent: seal.Parent})
	if err != nil {
		return nil, err
	}
	if parent == nil {
		return replica.NewRefold(nil, expiry)
	}
	fold, err := replica.NewRefold(parent.State, expiry)
	if err == nil && (afterBase || parent.ArchivedEnd != seal.Start) {
		fold.Rebase(seal.Start-1, seal.Parent) // the first mark after a base
	}
	return fold, err
}
