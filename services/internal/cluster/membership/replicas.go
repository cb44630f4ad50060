package membership

import (
	"context"
	"maps"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// Replicas returns the highest --replicas of this broker and of those that it has seen registered, so that one broker
// with a lower value weakens no shard. A broker that is down counts until it returns with another value.
func (r *Registry) Replicas() int { return max(r.opts.Replicas, int(r.mostReplicas.Load())) }

// ReplicasSource returns the first broker by name that has the value of [Registry.Replicas]. It may be down.
func (r *Registry) ReplicasSource() meta.BrokerID {
	r.applying.Lock()
	defer r.applying.Unlock()
	for _, id := range slices.Sorted(maps.Keys(r.settings)) {
		if r.settings[id].Replicas >= r.Replicas() {
			return id
		}
	}
	return r.opts.Self.ID
}

type replicaSettings map[meta.BrokerID]catalog.ReplicaSetting

// readSettings returns the settings of the registered brokers, or none if all of them are known.
func (r *Registry) readSettings(ctx context.Context, rows []catalog.BrokerRow) (replicaSettings, error) {
	if r.knowsSettings(rows) {
		return nil, nil
	}
	stored, err := r.opts.Catalog.Brokers().ReplicaSettings(ctx)
	if err != nil {
		return nil, err
	}
	settings := replicaSettings{}
	for _, row := range rows {
		setting := stored[row.ID]
		if setting.Boot != row.Boot { // Releases up to 0.5.0 record none.
			setting = catalog.ReplicaSetting{Boot: row.Boot}
		}
		settings[row.ID] = setting
	}
	return settings, nil
}

func (r *Registry) knowsSettings(rows []catalog.BrokerRow) bool {
	r.applying.Lock()
	defer r.applying.Unlock()
	return !slices.ContainsFunc(rows, func(row catalog.BrokerRow) bool { return r.settings[row.ID].Boot != row.Boot })
}

// applySettings takes in the result of readSettings. r.applying is held.
func (r *Registry) applySettings(settings replicaSettings) {
	maps.Copy(r.settings, settings)
	most := 0
	for _, setting := range r.settings {
		most = max(most, setting.Replicas)
	}
	r.mostReplicas.Store(int64(min(most, catalog.MaxMembers)))
}
