package catalog

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Releases before format level 3 never read these folders.
const (
	dirDamage         = "damage/"
	dirDamagedObjects = dirDamage + "objects/" // by the object's key
	dirDamagedShards  = dirDamage + "shards/"  // by the shard's key
)

// DamageNotes has the [Damage] that brokers have met in the bucket, until it is repaired or given up.
type DamageNotes struct{ c *Catalog }

// DamageState says how far the handling of damage has got.
type DamageState string

// The states.
const (
	DamageSuspected DamageState = "suspected" // A broker has met it.
	DamageLost      DamageState = "lost"      // It cannot be repaired without a loss.
	DamageGivenUp   DamageState = "given up"  // An operator has accepted the loss.
)

// Damage notes a shard whose archive is damaged, or a damaged object that belongs to no single shard.
// A note is not proof, so callers must check the bucket before they act on it.
type Damage struct {
	Shard  meta.ShardID `json:"shard,omitzero"`
	Offset meta.Offset  `json:"offset,omitempty"` // where the shard's damage was met
	Object string       `json:"object,omitempty"` // The key is set only if Shard is not.
	State  DamageState  `json:"state"`
	Why    string       `json:"why"`

	Revision meta.Revision `json:"-"` // of the last write; 0 for a new note
}

func (d *Damage) key() string {
	if d.Object != "" {
		return dirDamagedObjects + d.Object
	}
	return dirDamagedShards + d.Shard.Key()
}

func decodeDamage(kv kvstore.KeyValue) (Damage, error) {
	d, err := decodeRow[Damage](kv)
	d.Revision = kv.Mod
	return d, err
}

// Shards lists the notes of shards.
func (x DamageNotes) Shards(ctx context.Context) ([]Damage, error) {
	return listRows(ctx, x.c, dirDamagedShards, decodeDamage)
}

// Objects lists the notes of objects.
func (x DamageNotes) Objects(ctx context.Context) ([]Damage, error) {
	return listRows(ctx, x.c, dirDamagedObjects, decodeDamage)
}

// OfShard returns a shard's note. Its revision is 0 if there is none.
func (x DamageNotes) OfShard(ctx context.Context, id meta.ShardID) (Damage, error) {
	d := Damage{Shard: id}
	kv, found, _, err := x.c.kv.Get(ctx, d.key())
	if err != nil || !found {
		return d, err
	}
	return decodeDamage(kv)
}

// Note writes a note, unless the stored one has another revision.
func (x DamageNotes) Note(ctx context.Context, d Damage) error {
	d.Why = storedText(d.Why)
	return x.change(ctx, d, putRow(d.key(), d))
}

// Clear removes a note, unless the stored one has another revision.
func (x DamageNotes) Clear(ctx context.Context, d Damage) error {
	return x.change(ctx, d, kvstore.Op{Key: d.key(), Delete: true})
}

func (x DamageNotes) change(ctx context.Context, d Damage, op kvstore.Op) error {
	_, err := x.c.commit(ctx, kvstore.Transaction{If: []kvstore.Compare{{Kind: kvstore.CompareMod, Key: op.Key, Revision: d.Revision}}, Then: []kvstore.Op{op}})
	return err
}
