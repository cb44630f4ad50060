package catalog

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// keyFitness says which brokers are demoted. Like [keyClock] it is only a hint: it is not exported,
// releases that do not know the key never read it, and the brokers write it again if it is lost.
const keyFitness = "fitness"

// Fitness returns the value last passed to [Brokers.SetFitness] and its revision, or nil and 0.
func (x Brokers) Fitness(ctx context.Context) ([]byte, meta.Revision, error) {
	kv, _, _, err := x.c.kv.Get(ctx, keyFitness)
	return kv.Value, kv.Mod, err
}

// SetFitness stores the verdict on the fitness of the brokers, which the catalog does not interpret.
// The error is a [meta.ErrConflict] unless the stored verdict still has the given revision.
func (x Brokers) SetFitness(ctx context.Context, verdict []byte, replaces meta.Revision) error {
	r, err := x.c.commit(ctx, kvstore.Transaction{
		If:   []kvstore.Compare{{Kind: kvstore.CompareMod, Key: keyFitness, Revision: replaces}},
		Then: []kvstore.Op{{Key: keyFitness, Value: verdict}},
	})
	if err != nil {
		return err
	}
	if !r.Applied {
		return meta.Errorf(meta.ErrConflict, "another broker has changed the list of demoted brokers")
	}
	return nil
}
