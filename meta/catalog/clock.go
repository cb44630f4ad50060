package catalog

import (
	"context"

	"github.com/varve-io/varve/meta"
)

// keyClock holds the time that a broker with a verified clock reported last. It is only a
// hint: it is not exported, and releases that do not know the key never read it.
const keyClock = "clock"

// VerifiedTime returns the time last passed to [Catalog.NoteVerifiedTime], or 0 if there is none.
func (c *Catalog) VerifiedTime(ctx context.Context) (meta.Micros, error) {
	kv, found, _, err := c.kv.Get(ctx, keyClock)
	if err != nil || !found {
		return 0, err
	}
	n, err := decodeNumber(kv)
	return meta.Micros(n), err
}

// NoteVerifiedTime records a time that is known to have been reached. A broker that starts
// compares its clock with it.
func (c *Catalog) NoteVerifiedTime(ctx context.Context, t meta.Micros) error {
	_, err := c.commit(ctx, Transaction{Then: []Op{{Key: keyClock, Value: encodeNumber(uint64(max(t, 1)))}}})
	return err
}

// HasStreams reports whether any stream exists.
func (c *Catalog) HasStreams(ctx context.Context) (bool, error) {
	p, err := c.kv.Range(ctx, RangeRequest{Prefix: dirStreams, Limit: 1})
	return len(p.Items) > 0, err
}
