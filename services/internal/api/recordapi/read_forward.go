package recordapi

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
)

// readFromLeader forwards a read. Stored batches are cheaper to send than their records, so they are decoded here.
func (s Records) readFromLeader(ctx context.Context, leader Forwarder, r ReadRequest) (*Page, error) {
	name, err := meta.ParseStreamName(r.Stream.Name)
	if err != nil || !s.decodesHere(name, &r) {
		return leader.Read(ctx, r)
	}
	sel := newSelection(&r)
	r.Batches = true
	r.LargeBatches = true
	page, err := leader.Read(ctx, r)
	if err != nil || len(page.Batches) == 0 {
		return page, err
	}
	if len(page.Batches[0].Data) > pageBytes {
		s.largeBatches.Put(name, struct{}{})
	}
	reserved, err := budget.Reserve(ctx, budget.Local, 0) // The request holds the batches already, so it must not wait.
	if err != nil {
		return nil, err
	}
	defer func() { reserved.Keep(page.memory()) }()
	if err := s.decodePage(&sel, page); err != nil {
		return nil, err
	}
	return page, nil
}

// decodesHere reports whether a forwarded read of records should ask for batches.
func (s Records) decodesHere(name meta.StreamName, r *ReadRequest) bool {
	if r.Batches || r.MaxRecords != nil { // A few records may be a small part of their batch.
		return false
	}
	if _, large := s.largeBatches.Get(name); large { // Each page of such a batch would fetch all of it again.
		return false
	}
	// The leader charges a quota with what it sends, which must not depend on the broker that the client has asked.
	return s.core.Quotas.Tenant(name.Namespace) == nil
}

// decodePage replaces the batches of a page by as many of their records as a page holds.
func (s Records) decodePage(sel *selection, page *Page) error {
	entries := make([]entry.Entry, len(page.Batches))
	for i, b := range page.Batches {
		entries[i] = entry.Entry{Header: entry.Header{Kind: entry.Batch, Offset: b.Base, Time: b.AppendTime}, Payload: b.Data}
	}
	last, next := page.Batches[len(page.Batches)-1], page.Next
	page.Batches = nil
	sel.from = page.Offset
	if _, err := sel.take(s.codec, entries, page); err != nil {
		return err
	}
	if page.Next == last.Base+meta.Offset(last.Count) { // A gap may follow the last batch.
		page.Next = next
	}
	return nil
}
