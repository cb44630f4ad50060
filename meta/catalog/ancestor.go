package catalog

import (
	"context"
	"encoding/json"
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

// Ancestors are the streams from which a stream was undeleted, oldest first. The value holds the JSON of that
// list, because settings must be comparable.
type Ancestors string

// List returns the ancestors, oldest first.
func (a Ancestors) List() (list []Ancestor) {
	if a != "" {
		_ = json.Unmarshal([]byte(a), &list) // Only ancestorsOf has written it.
	}
	return list
}

// With adds the stream that is being undeleted. It drops the oldest ancestor if there are too many.
func (a Ancestors) With(stream StreamRow, until meta.Micros) Ancestors {
	list := append(a.List(), Ancestor{stream.Name.Namespace, stream.Name.Name, stream.Incarnation, until})
	return ancestorsOf(list[max(len(list)-maxAncestors, 0):])
}

func ancestorsOf(list []Ancestor) Ancestors {
	if len(list) == 0 {
		return ""
	}
	encoded, _ := json.Marshal(list) // The type has only strings and numbers.
	return Ancestors(encoded)
}

// MarshalJSON implements [json.Marshaler].
func (a Ancestors) MarshalJSON() ([]byte, error) { return json.Marshal(a.List()) }

// UnmarshalJSON implements [json.Unmarshaler].
func (a *Ancestors) UnmarshalJSON(data []byte) error {
	var list []Ancestor
	if err := json.Unmarshal(data, &list); err != nil {
		return err
	}
	*a = ancestorsOf(list)
	return nil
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
