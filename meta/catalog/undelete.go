package catalog

import (
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// dirUndeleted has the row of each stream that was undeleted from one with another name, as it was at its creation.
const dirUndeleted = "undeleted/"

// keyQueuesPaused has the time of the last undelete that paused a queue.
const keyQueuesPaused = "queues-paused"

// Undeletes keeps what must be found again after an undelete: the copies under other names, and the paused queues.
type Undeletes struct{ c *Catalog }

func undeletedKey(row StreamRow) string {
	return dirUndeleted + row.Name.Escaped() + "/" + meta.Hex(row.Incarnation)
}

// indexUndeleted returns the operations that list a stream if it is a copy of one with another name.
func indexUndeleted(row StreamRow) []kvstore.Op {
	if !row.isUndeletedCopy() {
		return nil
	}
	return []kvstore.Op{{Key: undeletedKey(row), Value: EncodeStream(row)}}
}

// isUndeletedCopy reports whether a stream has records that it got from a stream with another name.
func (r StreamRow) isUndeletedCopy() bool {
	return slices.ContainsFunc(r.Config.Ancestors, func(a Ancestor) bool { return a.Stream() != r.Name })
}

// Copies returns the streams that undeletes have made of streams with any of some names, under other names.
func (x Undeletes) Copies(ctx context.Context, originals []meta.StreamName) ([]meta.StreamName, error) {
	items, _, err := readAll(ctx, x.c.kv, dirUndeleted)
	if err != nil {
		return nil, err
	}
	var copies []meta.StreamName
	for _, kv := range items {
		row, err := DecodeStream(kv.Value)
		if err != nil {
			return nil, corrupt(kv, err)
		}
		isOriginal := func(a Ancestor) bool { return a.Stream() != row.Name && slices.Contains(originals, a.Stream()) }
		if slices.ContainsFunc(row.Config.Ancestors, isOriginal) {
			copies = append(copies, row.Name)
		}
	}
	return copies, nil
}

// NotePausedQueues records that an undelete has paused queues, so that the status looks for them.
func (x Undeletes) NotePausedQueues(ctx context.Context) error {
	now := meta.MicrosOf(x.c.opt.Now())
	_, err := x.c.kv.Commit(ctx, kvstore.Transaction{Essential: true, Then: []kvstore.Op{{Key: keyQueuesPaused, Value: encodeNumber(uint64(now))}}})
	return err
}

// QueuesPausedAt returns the time of the last [Undeletes.NotePausedQueues]. It is zero if there was none.
func (x Undeletes) QueuesPausedAt(ctx context.Context) (time.Time, error) {
	kv, found, _, err := x.c.kv.Get(ctx, keyQueuesPaused)
	if err != nil || !found {
		return time.Time{}, err
	}
	micros, err := decodeNumber(kv)
	return meta.Micros(micros).Time(), err
}
