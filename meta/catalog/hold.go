package catalog

import (
	"bytes"
	"context"
	"fmt"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

const (
	// dirHolds has a key for each [Hold]. It is not exported, because the brokers find each hold again.
	dirHolds = "holds/"
	// expiryHoldSuffix follows the key of a stream's first shard.
	expiryHoldSuffix = ".expiry"
)

// Hold notes that a queue or a feed keeps the records of a shard beyond their retention, or a stream beyond its
// expiry. It is only shown to operators: what may be removed is always decided by the shards' own state. It needs
// [FeatureSafeDefaults].
type Hold struct {
	Shard meta.ShardID // The first shard, if the whole stream is held.
	Holder
	// Until is when the expiry of a held stream is examined again. It is 0 for a hold on retention.
	Until meta.Micros
	// Retention names the limits that the records exceed. The note says nothing about other limits.
	Retention string
	Revision  meta.Revision
}

// Holder is a queue or a feed that still needs a stream's records. The zero value means none.
type Holder struct {
	Queue string
	Feed  string // With its namespace.
}

// String implements [fmt.Stringer].
func (h Holder) String() string {
	if h.Feed != "" {
		return "feed " + h.Feed
	}
	return "queue " + h.Queue
}

// String says what is held, by whom, and until when.
func (h Hold) String() string {
	what := fmt.Sprintf("records of shard %d of stream %s beyond their retention", h.Shard.Shard, h.Shard.Stream)
	until := "its jobs are finished"
	if h.Until != 0 {
		what = fmt.Sprintf("stream %s beyond its expiry", h.Shard.Stream)
		until = "it has no unfinished job, no dead letter and no push"
	}
	if h.Feed != "" {
		until = "it has copied the records"
	}
	return fmt.Sprintf("%s keeps %s, until %s", h.Holder, what, until)
}

// RetentionOf returns the value of [Hold.Retention] for a stream's effective settings.
func RetentionOf(c StreamConfig) string {
	return fmt.Sprintf("%d/%d/%d/%t", c.RetentionAge, c.RetentionBytes, c.RetentionRecords, c.KafkaRules)
}

type holdWire struct {
	Level     uint16      `json:"level"`
	Queue     string      `json:"queue,omitempty"`
	Feed      string      `json:"feed,omitempty"`
	Until     meta.Micros `json:"until,omitempty"`
	Retention string      `json:"retention,omitempty"`
}

func holdDir(r StreamRow) string { return dirHolds + strings.TrimPrefix(incarnationDir(r), dirShards) }

func expiryHoldKey(first meta.ShardID) string { return dirHolds + first.Key() + expiryHoldSuffix }

func (h Hold) put() kvstore.Op {
	key := dirHolds + h.Shard.Key()
	if h.Until != 0 {
		key = expiryHoldKey(h.Shard)
	}
	return kvstore.Op{Key: key, Value: encode(holdWire{safeDefaultsLevel, h.Queue, h.Feed, h.Until, h.Retention})}
}

func decodeHold(kv kvstore.KeyValue) (Hold, error) {
	w, err := decode(kv, safeDefaultsLevel, func(w *holdWire) uint16 { return w.Level })
	if err != nil {
		return Hold{}, err
	}
	id, err := parseShardKey(strings.TrimSuffix(strings.TrimPrefix(kv.Key, dirHolds), expiryHoldSuffix))
	if err != nil {
		return Hold{}, corrupt(kv, err)
	}
	return Hold{Shard: id, Holder: Holder{w.Queue, w.Feed}, Until: w.Until, Retention: w.Retention, Revision: kv.Mod}, nil
}

// Holds reads and writes the notes of type [Hold]. Its methods do nothing without [FeatureSafeDefaults].
type Holds struct{ c *Catalog }

// Note stores a hold, unless the catalog has it already or its stream was deleted.
func (x Holds) Note(ctx context.Context, h Hold) error {
	if !x.c.Enabled(FeatureSafeDefaults) {
		return nil
	}
	row := h.put()
	stored, _, _, err := x.c.kv.Get(ctx, row.Key)
	if err != nil {
		return err
	}
	if bytes.Equal(stored.Value, row.Value) {
		return nil
	}
	_, err = x.c.commit(ctx, kvstore.Transaction{If: []kvstore.Compare{{Kind: kvstore.ComparePresent, Key: streamKey(h.Shard.Stream)}}, Then: []kvstore.Op{row}})
	return err
}

// Clear removes the note of a shard's retention, if there is one.
func (x Holds) Clear(ctx context.Context, id meta.ShardID) error {
	if !x.c.Enabled(FeatureSafeDefaults) {
		return nil
	}
	key := dirHolds + id.Key()
	_, found, _, err := x.c.kv.Get(ctx, key)
	if err != nil {
		return err
	}
	if !found {
		return nil
	}
	_, err = x.c.commit(ctx, kvstore.Transaction{Then: []kvstore.Op{{Key: key, Delete: true}}})
	return err
}

// Remove removes a note, unless it was written again since it was read.
func (x Holds) Remove(ctx context.Context, h Hold) error {
	row := h.put()
	_, err := x.c.commit(ctx, kvstore.Transaction{If: kvstore.Unchanged(row.Key, h.Revision, row.Value), Then: []kvstore.Op{{Key: row.Key, Delete: true}}})
	return err
}

// List returns up to limit notes, of one stream or, if that is nil, of all. Some may be out of date.
func (x Holds) List(ctx context.Context, of *StreamRow, limit int) (holds []Hold, more bool, _ error) {
	if !x.c.Enabled(FeatureSafeDefaults) {
		return nil, false, nil
	}
	r := kvstore.RangeRequest{Prefix: dirHolds, Limit: limit}
	if of != nil {
		r.Prefix = holdDir(*of)
	}
	page, err := x.c.kv.Range(ctx, r)
	if err != nil {
		return nil, false, err
	}
	for _, kv := range page.Items {
		h, err := decodeHold(kv)
		if err != nil {
			return nil, false, err
		}
		holds = append(holds, h)
	}
	return holds, page.More, nil
}
