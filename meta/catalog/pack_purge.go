package catalog

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// dirPackPurges holds packs/purges/NS/NAME/INCARNATION, a packPurgeWire.
const dirPackPurges = "packs/purges/"

// PackPurges tells the compactor which deleted incarnations packs may still hold; see [PackPurge].
type PackPurges struct{ c *Catalog }

// PackPurge notes a deleted incarnation of which packs may hold slices. It stays until the
// compactor has deleted those packs and no snapshot names the incarnation, so a slice that is
// uploaded late still finds Whole set.
type PackPurge struct {
	Purge
	Since    meta.Micros   // when it was noted, or when Whole was set
	Revision meta.Revision // of the last write; not stored
}

type packPurgeWire struct {
	Level uint16      `json:"level"`
	Whole bool        `json:"whole"`
	Since meta.Micros `json:"since"`
}

func packPurgeKey(p Purge) string {
	return dirPackPurges + p.Stream.Escaped() + "/" + meta.Hex(p.Incarnation)
}

func encodePackPurge(p PackPurge) []byte { return encode(packPurgeWire{packLevel, p.Whole, p.Since}) }

func decodePackPurge(kv kvstore.KeyValue) (PackPurge, error) {
	w, err := decode(kv, packLevel, func(w *packPurgeWire) uint16 { return w.Level })
	if err != nil {
		return PackPurge{}, err
	}
	p := PackPurge{Purge: Purge{Whole: w.Whole}, Since: w.Since, Revision: kv.Mod}
	rest := strings.TrimPrefix(kv.Key, dirPackPurges)
	at := strings.LastIndexByte(rest, '/')
	if at < 0 || w.Level != packLevel {
		return PackPurge{}, corrupt(kv, errors.New("want level 2 and a key that ends in NAMESPACE/NAME/INCARNATION"))
	}
	if p.Stream, err = meta.UnescapeStreamName(rest[:at]); err == nil {
		p.Incarnation, err = meta.ParseHex[meta.Incarnation](rest[at+1:])
	}
	if err != nil {
		return PackPurge{}, corrupt(kv, err)
	}
	return p, nil
}

func (x PackPurges) withPrefix(ctx context.Context, prefix string) (notes []PackPurge, err error) {
	items, _, err := readAll(ctx, x.c.kv, dirPackPurges+prefix)
	for i := 0; i < len(items) && err == nil; i++ {
		err = push(&notes, items[i], decodePackPurge)
	}
	return notes, err
}

// Note writes the note of a deleted incarnation. If the note exists, it can only set
// Whole. Setting Whole asks the compactor for a round.
func (x PackPurges) Note(ctx context.Context, p Purge) error {
	key := packPurgeKey(p)
	_, err := change(ctx, x.c, "note the purge of "+p.Stream.String(), func() (struct{}, error) {
		kv, found, _, err := x.c.kv.Get(ctx, key)
		if err != nil {
			return struct{}{}, err
		}
		if found {
			if was, err := decodePackPurge(kv); err != nil || was.Whole || !p.Whole {
				return struct{}{}, err
			}
		}
		ops := []kvstore.Op{{Key: key, Value: encodePackPurge(PackPurge{Purge: p, Since: meta.MicrosOf(x.c.opt.Now())})}}
		if p.Whole {
			ops = append(ops, requestPackRound())
		}
		r, err := x.c.commit(ctx, kvstore.Transaction{If: kvstore.Unchanged(key, kv.Mod, kv.Value), Then: ops})
		if err == nil && !r.Applied {
			err = errRaced
		}
		return struct{}{}, err
	})
	return err
}

// End removes notes. It leaves a note that was changed since it was read, and may then
// leave others too.
func (x PackPurges) End(ctx context.Context, notes []PackPurge) error {
	for some := range slices.Chunk(notes, kvstore.MaxOps/8) {
		var t kvstore.Transaction
		for _, p := range some {
			key := packPurgeKey(p.Purge)
			t.If = append(t.If, kvstore.Unchanged(key, p.Revision, encodePackPurge(p))...)
			t.Then = append(t.Then, kvstore.Op{Key: key, Delete: true})
		}
		if _, err := x.c.commit(ctx, t); err != nil {
			return err
		}
	}
	return nil
}

// makeWhole sets Whole in the notes of a name and of its internal streams.
func (x PackPurges) makeWhole(ctx context.Context, n meta.StreamName) error {
	own, err := x.withPrefix(ctx, n.Escaped()+"/")
	if err != nil {
		return err
	}
	internal, err := x.withPrefix(ctx, meta.InternalNamespace+"/"+escape(meta.InternalPrefixOf(n)))
	for _, p := range slices.Concat(own, internal) {
		if err == nil && !p.Whole && (p.Stream == n || p.Stream.BelongsTo(n)) {
			p.Whole = true
			err = x.Note(ctx, p.Purge)
		}
	}
	return err
}

// Find returns the notes that the catalog has of the given incarnations.
func (x PackPurges) Find(ctx context.Context, purges []Purge) ([]PackPurge, error) {
	return lookUp(ctx, x.c.kv, dirPackPurges, purges, packPurgeKey, decodePackPurge)
}

// Pages lists all notes, a page at a time. The pages may show different revisions. A pair with an
// error is the last.
func (x PackPurges) Pages(ctx context.Context) iter.Seq2[[]PackPurge, error] {
	return func(yield func([]PackPurge, error) bool) {
		for after := ""; ; {
			var notes []PackPurge
			page, err := x.c.kv.Range(ctx, kvstore.RangeRequest{Prefix: dirPackPurges, After: after})
			for i := 0; i < len(page.Items) && err == nil; i++ {
				after, err = page.Items[i].Key, push(&notes, page.Items[i], decodePackPurge)
			}
			if !yield(notes, err) || err != nil || !page.More {
				return
			}
		}
	}
}

// Add is [PackPurges.Note] for distinct incarnations that probably have no notes.
func (x PackPurges) Add(ctx context.Context, purges []Purge) error {
	for some := range slices.Chunk(purges, kvstore.MaxOps/8) {
		var t kvstore.Transaction
		for _, p := range some {
			key := packPurgeKey(p)
			t.If = append(t.If, kvstore.Unchanged(key, 0, nil)...)
			t.Then = append(t.Then, kvstore.Op{Key: key, Value: encodePackPurge(PackPurge{Purge: p, Since: meta.MicrosOf(x.c.opt.Now())})})
		}
		if slices.ContainsFunc(some, func(p Purge) bool { return p.Whole }) {
			t.Then = append(t.Then, requestPackRound())
		}
		r, err := x.c.commit(ctx, t)
		for i := 0; i < len(some) && err == nil && !r.Applied; i++ {
			err = x.Note(ctx, some[i])
		}
		if err != nil {
			return err
		}
	}
	return nil
}
