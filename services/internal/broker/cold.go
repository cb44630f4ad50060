package broker

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering"
)

// openCold returns the reader over the bucket, on the newest manifest known; nil
// when nothing is archived.
func (r *led) openCold(ctx context.Context) (*tiering.Reader, error) {
	m, err := r.s.archive.Manifest(ctx)
	if err != nil || m == nil {
		return nil, err
	}
	switch {
	case r.cold == nil:
		r.cold = r.s.b.opts.Store.NewReader(m, r.s.archive.Refetch)
	case r.cold.Manifest() != m:
		r.cold.Update(m)
	}
	return r.cold, nil
}

// coldRead reads from the bucket. No entries and no error: nothing archived lies
// there; the log has it.
func (r *led) coldRead(ctx context.Context, from meta.Offset, most int) ([]entry.Entry, error) {
	var p tiering.Page
	cold, err := r.openCold(ctx)
	if err == nil && cold != nil {
		p, err = cold.Read(ctx, from, most)
	}
	if err != nil || len(p.Entries) == 0 {
		return nil, r.s.archive.ExplainRead(ctx, from, err)
	}
	return p.Entries, nil
}
