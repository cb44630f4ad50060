package catalog

import (
	"context"
	"encoding/json"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// dirReplicaSettings holds the number of replicas with which each broker was last started. Like [keyClock] it is only a hint.
const dirReplicaSettings = "replica-settings/"

// ReplicaSetting is the number of replicas that one process of a broker asks for.
type ReplicaSetting struct {
	Boot     meta.BootNonce `json:"boot"`
	Replicas int            `json:"replicas"`
}

// NoteReplicaSetting records the setting of a broker that is about to register.
func (x Brokers) NoteReplicaSetting(ctx context.Context, id meta.BrokerID, s ReplicaSetting) error {
	_, err := x.c.commit(ctx, kvstore.Transaction{Then: []kvstore.Op{{Key: dirReplicaSettings + string(id), Value: encode(s)}}})
	return err
}

// ReplicaSettings returns the last readable setting of each broker that has recorded one.
func (x Brokers) ReplicaSettings(ctx context.Context) (map[meta.BrokerID]ReplicaSetting, error) {
	items, _, err := readAll(ctx, x.c.kv, dirReplicaSettings)
	if err != nil {
		return nil, err
	}
	settings := map[meta.BrokerID]ReplicaSetting{}
	for _, kv := range items {
		var s ReplicaSetting
		if json.Unmarshal(kv.Value, &s) == nil {
			settings[meta.BrokerID(kv.Key[len(dirReplicaSettings):])] = s
		}
	}
	return settings, nil
}
