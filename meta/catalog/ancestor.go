package catalog

import (
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

const (
	// maxAncestors is small because every archive mark and manifest repeats the stream's row.
	maxAncestors = 16

	// keyQueuesPaused has the time of the last undelete that paused a queue.
	keyQueuesPaused = "queues-paused"
)

// Ancestor is a stream whose records an undelete has copied.
type Ancestor struct {
	Namespace   string           `json:"namespace"`
	Name        string           `json:"name"`
	Incarnation meta.Incarnation `json:"incarnation"`
	// Until is after the append times of all copied records.
	Until meta.Micros `json:"until"`
}

// Stream returns the name that the ancestor had.
func (a Ancestor) Stream() meta.StreamName {
	return meta.StreamName{Namespace: a.Namespace, Name: a.Name}
}

// Ancestors are the streams from which a stream was undeleted, oldest first.
type Ancestors []Ancestor

// With returns a new list that also has the stream that is being undeleted. It drops the oldest ancestor if there are too many.
func (a Ancestors) With(stream StreamRow, until meta.Micros) Ancestors {
	list := append(slices.Clip(a), Ancestor{stream.Name.Namespace, stream.Name.Name, stream.Incarnation, until})
	return list[max(len(list)-maxAncestors, 0):]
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
