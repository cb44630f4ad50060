package catalog

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// keyClock holds the time that a broker with a verified clock reported last. It is only a
// hint: it is not exported, and releases that do not know the key never read it.
const keyClock = "clock"

// Clock keeps the last time that is known to have been reached, so that a starting broker can check its own clock.
type Clock struct{ c *Catalog }

// Verified returns the time last passed to [Clock.NoteVerified], or 0 if there is none.
func (x Clock) Verified(ctx context.Context) (meta.Micros, error) {
	kv, found, _, err := x.c.kv.Get(ctx, keyClock)
	if err != nil || !found {
		return 0, err
	}
	n, err := decodeNumber(kv)
	return meta.Micros(n), err
}

// NoteVerified records a time that is known to have been reached. A broker that starts
// compares its clock with it.
func (x Clock) NoteVerified(ctx context.Context, t meta.Micros) error {
	_, err := x.c.commit(ctx, kvstore.Transaction{Then: []kvstore.Op{{Key: keyClock, Value: encodeNumber(uint64(max(t, 1)))}}})
	return err
}
