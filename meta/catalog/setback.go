package catalog

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// keySetback is not exported, and releases that do not know the key never read it.
const keySetback = "setback"

// Setbacks records that the catalog has lost changes, or may have; see [Setback].
type Setbacks struct{ c *Catalog }

// Setback says whether the catalog has lost changes. It is zero if nothing suggests that.
type Setback struct {
	// Outdated is the proof that the catalog was replaced by an older copy. No broker may use it then.
	Outdated string `json:"outdated,omitempty"`
	// Object is the key of the object on which that proof rests, if it rests on one.
	Object string `json:"object,omitempty"`
	// Recovered is the revision at which an operator last recovered the catalog from one member, and
	// so accepted that it may lack changes.
	Recovered meta.Revision `json:"recovered,omitempty"`
	// Unchecked says that no broker has compared the catalog with the bucket since that recovery.
	Unchecked bool `json:"unchecked,omitempty"`
}

// Get returns what is known about lost changes.
func (x Setbacks) Get(ctx context.Context) (Setback, error) {
	s, _, err := getRow[Setback](ctx, x.c, keySetback)
	return s, err
}

// NoteOutdated stores the proof that the catalog is older than the cluster's data, unless it has one.
func (x Setbacks) NoteOutdated(ctx context.Context, proof, object string) error {
	return x.c.apply(ctx, "mark the catalog as outdated", func() (kvstore.Transaction, error) {
		s, same, err := getRow[Setback](ctx, x.c, keySetback)
		if err != nil || s.Outdated != "" {
			return kvstore.Transaction{}, err
		}
		s.Outdated = storedText(proof)
		s.Object = object
		return kvstore.Transaction{If: same, Then: []kvstore.Op{putRow(keySetback, s)}}, nil
	})
}

// WithdrawOutdated removes the stored proof if it rests on the given object.
func (x Setbacks) WithdrawOutdated(ctx context.Context, object string) error {
	return x.c.apply(ctx, "withdraw the proof that the catalog is outdated", func() (kvstore.Transaction, error) {
		s, same, err := getRow[Setback](ctx, x.c, keySetback)
		if err != nil || s.Object != object {
			return kvstore.Transaction{}, err
		}
		s.Outdated = ""
		s.Object = ""
		return kvstore.Transaction{If: same, Then: []kvstore.Op{putRow(keySetback, s)}}, nil
	})
}

// NoteRecovered records that a store was recovered from one of its members. No broker may be using the store.
func NoteRecovered(ctx context.Context, kv kvstore.KV) error {
	_, initialized, at, err := kv.Get(ctx, keyCluster)
	if err != nil || !initialized {
		return err
	}
	_, err = kv.Commit(ctx, kvstore.Transaction{Essential: true, Then: []kvstore.Op{putRow(keySetback, Setback{Recovered: at, Unchecked: true})}})
	return err
}

// FinishRecovery records that a recovered catalog has been compared with the bucket. The journal continues
// with a checkpoint, because its last entries may have been those of lost changes. One of those may have raised
// a retention, so nothing expires until an operator confirms the settings.
func (x Setbacks) FinishRecovery(ctx context.Context) error {
	return x.c.apply(ctx, "finish the recovery of the catalog", func() (kvstore.Transaction, error) {
		s, same, err := getRow[Setback](ctx, x.c, keySetback)
		if err != nil || !s.Unchecked {
			return kvstore.Transaction{}, err
		}
		s.Unchecked = false
		hold := putRow(keyUnconfirmed, "the catalog was recovered from one member, which may have missed changes")
		t := kvstore.Transaction{If: same, Then: []kvstore.Op{putRow(keySetback, s), hold}}
		now, err := x.c.Revision(ctx)
		t.Then = append(t.Then, putRow(keyJournalHead, JournalHead{Revision: now}))
		return t, err
	})
}
