package adminapi

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/cluster/control"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/services/internal/security/access"
)

// Cluster holds an operator's operations on brokers, features, catalog members and health.
type Cluster struct{ *state }

// roster lists the brokers of the cluster.
type roster struct {
	controller meta.BrokerID
	registered []api.Registration // Ordered by id.
	missing    []meta.BrokerID    // Brokers that hold replicas but are not registered.
}

func (c *state) roster(ctx context.Context) (r roster, err error) {
	if r.controller, err = c.catalog.Elections().Controller(ctx); err != nil {
		return r, err
	}
	if r.registered, err = c.catalog.Brokers().List(ctx); err != nil {
		return r, err
	}
	r.missing, err = c.catalog.Shards().Holders(ctx)
	r.missing = slices.DeleteFunc(r.missing, func(id meta.BrokerID) bool {
		return slices.ContainsFunc(r.registered, func(b api.Registration) bool { return b.ID == id })
	})
	return r, err
}

// ClusterStatus summarizes the cluster.
type ClusterStatus struct {
	ID          string
	Generation  uint32
	FormatLevel uint32
	Controller  meta.BrokerID
	Brokers     []meta.BrokerID // The registered brokers.
	Draining    []meta.BrokerID
	Missing     []meta.BrokerID // Brokers that hold replicas but are not registered.
	Features    []string        // The finalized features.
}

// Status summarizes the cluster.
func (s Cluster) Status(ctx context.Context, by api.Caller) (ClusterStatus, error) {
	if err := s.core.AuthorizeMonitor(ctx, by); err != nil {
		return ClusterStatus{}, err
	}
	row, err := s.catalog.Cluster(ctx)
	if err != nil {
		return ClusterStatus{}, err
	}
	r, err := s.roster(ctx)
	if err != nil {
		return ClusterStatus{}, err
	}
	out := ClusterStatus{ID: row.ID.String(), Generation: row.Generation, FormatLevel: uint32(row.Level), Controller: r.controller, Missing: r.missing}
	for _, b := range r.registered {
		out.Brokers = append(out.Brokers, b.ID)
		if b.Draining {
			out.Draining = append(out.Draining, b.ID)
		}
	}
	out.Features, err = s.catalog.Features().List(ctx)
	return out, err
}

// Broker describes a broker. Only the ID of its registration is set unless Registered is true.
type Broker struct {
	api.Registration
	Registered bool
	Controller bool
	Counts     *ShardCounts // Nil unless the request asked for counts.
	Demotion   *Demotion    // Nil unless the broker is demoted.
}

// Demotion says why a broker leads nothing that another broker can lead.
type Demotion struct {
	Part   string // "disk", "bucket", "network" or "catalog"
	State  string // "failing", "slow", "partitioned" or "recovering"
	Detail string
}

func demotion(s fitness.Standing) *Demotion {
	if !s.Demoted() {
		return nil
	}
	return &Demotion{Part: string(s.Part), State: string(s.State), Detail: s.Detail}
}

// ShardCounts counts the shards of one broker.
type ShardCounts struct {
	Leads, Holds uint64
	Stuck        uint64 // Replicas that cannot be moved to another broker at present.
}

// ListBrokersRequest selects brokers.
type ListBrokersRequest struct {
	Only        []meta.BrokerID // Empty selects all.
	CountShards bool            // The first count reads the row of every shard that has replicas.
}

// ListBrokers returns the brokers that are registered or hold replicas, ordered by id.
func (s Cluster) ListBrokers(ctx context.Context, by api.Caller, r ListBrokersRequest) ([]Broker, error) {
	if err := s.core.AuthorizeMonitor(ctx, by); err != nil {
		return nil, err
	}
	roster, err := s.roster(ctx)
	if err != nil {
		return nil, err
	}
	var out []Broker
	verdict := s.broker.Fitness().Verdict()
	for _, b := range roster.registered {
		out = append(out, Broker{Registration: b, Registered: true, Controller: b.ID == roster.controller, Demotion: demotion(verdict.Of(b.ID, b.Boot))})
	}
	for _, id := range roster.missing {
		b := Broker{Registration: api.Registration{ID: id}}
		if verdict[id].Impaired() { // It still runs.
			b.Demotion = demotion(verdict[id])
		}
		out = append(out, b)
	}
	if len(r.Only) > 0 {
		out = slices.DeleteFunc(out, func(b Broker) bool { return !slices.Contains(r.Only, b.ID) })
	}
	slices.SortFunc(out, func(a, b Broker) int { return cmp.Compare(a.ID, b.ID) })
	if !r.CountShards {
		return out, nil
	}
	return out, s.countShards(ctx, out, roster.registered)
}

func (s Cluster) countShards(ctx context.Context, brokers []Broker, registered []api.Registration) error {
	for i := range brokers {
		brokers[i].Counts = new(ShardCounts)
	}
	placements, err := s.broker.Census().Placements(ctx)
	if err != nil {
		return err
	}
	replicas, minReplicas := s.broker.Replicas(), s.broker.MinReplicas()
	for _, p := range placements {
		row, shards := p.Row, uint64(p.Shards)
		for i := range brokers {
			b := &brokers[i]
			if _, holds := row.Member(b.ID); !holds {
				continue
			}
			b.Counts.Holds += shards
			if row.Leader.Broker == b.ID {
				b.Counts.Leads += shards
			}
			if control.Stuck(row, registered, b.ID, replicas, minReplicas) {
				b.Counts.Stuck += shards
			}
		}
	}
	return nil
}

// DrainBroker starts or stops moving all replicas off a broker.
func (s Cluster) DrainBroker(ctx context.Context, by api.Caller, id meta.BrokerID, drain bool) (Broker, error) {
	if err := s.core.AuthorizeCluster(ctx, by); err != nil {
		return Broker{}, err
	}
	if drain {
		registered, err := s.catalog.Brokers().List(ctx)
		if err != nil {
			return Broker{}, err
		}
		if err := s.broker.CheckDrain(id, registered); err != nil {
			return Broker{}, err
		}
	}
	row, err := s.catalog.Brokers().Drain(ctx, id, drain)
	if err != nil {
		return Broker{}, err
	}
	access.Changes(ctx, string(row.ID))
	access.Note(ctx, "drain", drain)
	controller, err := s.catalog.Elections().Controller(ctx)
	return Broker{Registration: row, Registered: true, Controller: row.ID == controller}, err
}

// Feature is a change of a stored format that takes effect when it is finalized.
type Feature struct {
	Name      string
	Finalized bool
	Lacking   []meta.BrokerID // Registered brokers that do not support the feature.
	Absent    []meta.BrokerID // Brokers whose support is unknown. Empty once it is finalized.
}

// ListFeatures returns the features that are finalized or that any broker supports, by name.
func (s Cluster) ListFeatures(ctx context.Context, by api.Caller) ([]Feature, error) {
	if err := s.core.AuthorizeMonitor(ctx, by); err != nil {
		return nil, err
	}
	finalized, err := s.catalog.Features().List(ctx)
	if err != nil {
		return nil, err
	}
	registered, err := s.catalog.Brokers().List(ctx)
	if err != nil {
		return nil, err
	}
	absent, err := s.catalog.Features().AbsentBrokers(ctx)
	if err != nil {
		return nil, err
	}
	names := slices.Clone(finalized)
	for _, b := range registered {
		names = append(names, b.Features...)
	}
	slices.Sort(names)
	var out []Feature
	for _, name := range slices.Compact(names) {
		f := Feature{Name: name, Finalized: slices.Contains(finalized, name)}
		if !f.Finalized {
			f.Absent = absent
		}
		for _, b := range registered {
			if !slices.Contains(b.Features, name) {
				f.Lacking = append(f.Lacking, b.ID)
			}
		}
		out = append(out, f)
	}
	return out, nil
}

// FinalizeRequest names a feature to finalize.
type FinalizeRequest struct {
	Feature      string
	SkipSnapshot bool // The caller is about to finalize another feature, whose snapshot records both.
}

// finalizeSnapshotWait bounds the wait for the snapshot of a finalization.
const finalizeSnapshotWait = 15 * time.Second

// FinalizeFeature turns a feature on permanently. Without a journal, only a snapshot records that, so
// it takes one unless the feature was finalized before. The snapshot is nil if none was started.
// Its failure is not an error, because the feature is on by then.
func (s Cluster) FinalizeFeature(ctx context.Context, by api.Caller, r FinalizeRequest) (*Snapshot, error) {
	if err := s.core.AuthorizeCluster(ctx, by); err != nil {
		return nil, err
	}
	if _, known := catalog.KnownFeatures()[r.Feature]; known {
		access.Changes(ctx, r.Feature)
	}
	before, err := s.catalog.Features().List(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.catalog.Features().Finalize(ctx, r.Feature); err != nil || r.SkipSnapshot {
		return nil, err
	}
	s.broker.Journal().Save(ctx)
	if slices.Contains(before, r.Feature) {
		return nil, nil
	}
	// The wait lets the caller take a snapshot of its own next, and leaves it time to get the answer.
	wait := finalizeSnapshotWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	row, err := s.broker.Snapshots().TakeAndWait(ctx)
	if err != nil {
		s.core.Logger.Warn("no snapshot records the finalized feature in the bucket: run `varve snapshot create`", "feature", r.Feature, "error", err)
		return nil, nil
	}
	return &Snapshot{SnapshotRow: row}, nil
}

// Inherit declares that the cluster from which this one was restored is gone for good, so that
// its objects may be deleted once they are trimmed.
func (s Cluster) Inherit(ctx context.Context, by api.Caller) error {
	if err := s.core.AuthorizeCluster(ctx, by); err != nil {
		return err
	}
	err := s.catalog.Restore().Inherit(ctx)
	if err == nil { // The controller finishes this if the call ends first.
		err = planner.DeleteDiscarded(ctx, s.catalog, s.broker.Store().Ownership().Generation())
		_ = s.catalog.Packs().RequestRound(ctx) // Otherwise the next scheduled round frees the old packs.
	}
	s.core.Save(ctx, &err, nil)
	return err
}
