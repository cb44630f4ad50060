package edge

import (
	"cmp"
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/control"
)

// operate asks for access to the cluster as a whole.
func (s *clusters) operate(ctx context.Context) error { return s.admit(ctx, Access{Verb: VerbAdmin}) }

// roster is who is in the cluster.
type roster struct {
	controller meta.BrokerID
	here       []catalog.BrokerRow // registered, by id
	missing    []meta.BrokerID     // not registered, and members of shards
}

func (s *clusters) roster(ctx context.Context) (r roster, err error) {
	if r.controller, err = s.opts.Catalog.Controller(ctx); err != nil {
		return r, err
	}
	if r.here, err = s.opts.Catalog.Brokers(ctx); err != nil {
		return r, err
	}
	r.missing, err = s.opts.Catalog.Holders(ctx)
	r.missing = slices.DeleteFunc(r.missing, func(id meta.BrokerID) bool {
		return slices.ContainsFunc(r.here, func(b catalog.BrokerRow) bool { return b.ID == id })
	})
	return r, err
}

func (s *clusters) ClusterStatus(ctx context.Context, _ *varvev1.ClusterStatusRequest) (*varvev1.ClusterStatusResponse, error) {
	if err := s.operate(ctx); err != nil {
		return nil, err
	}
	c, err := s.opts.Catalog.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	r, err := s.roster(ctx)
	if err != nil {
		return nil, err
	}
	out := &varvev1.ClusterStatusResponse{
		Cluster: c.ID.String(), Generation: c.Generation, FormatLevel: uint32(c.Level), Controller: string(r.controller), Missing: texts(r.missing),
	}
	for _, b := range r.here {
		out.Brokers = append(out.Brokers, string(b.ID))
		if b.Draining {
			out.Draining = append(out.Draining, string(b.ID))
		}
	}
	out.Features, err = s.opts.Catalog.Features(ctx)
	return out, err
}

func (s *clusters) ListBrokers(ctx context.Context, r *varvev1.ListBrokersRequest) (*varvev1.ListBrokersResponse, error) {
	if err := s.operate(ctx); err != nil {
		return nil, err
	}
	who, err := s.roster(ctx)
	if err != nil {
		return nil, err
	}
	out := &varvev1.ListBrokersResponse{}
	for _, b := range who.here {
		out.Brokers = append(out.Brokers, brokerOut(b, who.controller))
	}
	for _, id := range who.missing {
		out.Brokers = append(out.Brokers, &varvev1.Broker{Id: string(id)})
	}
	if only := r.GetBrokers(); len(only) > 0 {
		out.Brokers = slices.DeleteFunc(out.Brokers, func(b *varvev1.Broker) bool { return !slices.Contains(only, b.GetId()) })
	}
	slices.SortFunc(out.Brokers, func(a, b *varvev1.Broker) int { return cmp.Compare(a.GetId(), b.GetId()) })
	if !r.GetCountShards() {
		return out, nil
	}
	for _, b := range out.Brokers {
		if err := s.count(ctx, b, who.here); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// count fills in how many shards a broker has.
func (s *clusters) count(ctx context.Context, b *varvev1.Broker, here []catalog.BrokerRow) error {
	id := meta.BrokerID(b.GetId())
	var leads, holds, stuck uint64
	for row, err := range s.opts.Catalog.EachHeld(ctx, id) {
		if err != nil {
			return err
		}
		holds++
		if row.Leader.Broker == id {
			leads++
		}
		if control.Stuck(row, here, id) {
			stuck++
		}
	}
	b.Leads, b.Holds, b.Stuck = &leads, &holds, &stuck
	return nil
}

func (s *clusters) DrainBroker(ctx context.Context, r *varvev1.DrainBrokerRequest) (*varvev1.DrainBrokerResponse, error) {
	if err := s.operate(ctx); err != nil {
		return nil, err
	}
	row, err := s.opts.Catalog.Drain(ctx, meta.BrokerID(r.GetBroker()), !r.GetUndo())
	if err != nil {
		return nil, err
	}
	controller, err := s.opts.Catalog.Controller(ctx)
	return &varvev1.DrainBrokerResponse{Broker: brokerOut(row, controller)}, err
}

func (s *clusters) ListFeatures(ctx context.Context, _ *varvev1.ListFeaturesRequest) (*varvev1.ListFeaturesResponse, error) {
	if err := s.operate(ctx); err != nil {
		return nil, err
	}
	final, err := s.opts.Catalog.Features(ctx)
	if err != nil {
		return nil, err
	}
	brokers, err := s.opts.Catalog.Brokers(ctx)
	if err != nil {
		return nil, err
	}
	absent, err := s.opts.Catalog.AbsentBrokers(ctx)
	if err != nil {
		return nil, err
	}
	names := slices.Clone(final)
	for _, b := range brokers {
		names = append(names, b.Features...)
	}
	slices.Sort(names)
	out := &varvev1.ListFeaturesResponse{}
	for _, name := range slices.Compact(names) {
		f := &varvev1.Feature{Name: name, Finalized: slices.Contains(final, name)}
		if !f.Finalized {
			f.Absent = texts(absent)
		}
		for _, b := range brokers {
			if !slices.Contains(b.Features, name) {
				f.Lacking = append(f.Lacking, string(b.ID))
			}
		}
		out.Features = append(out.Features, f)
	}
	return out, nil
}

func (s *clusters) FinalizeFeature(ctx context.Context, r *varvev1.FinalizeFeatureRequest) (*varvev1.FinalizeFeatureResponse, error) {
	if err := s.operate(ctx); err != nil {
		return nil, err
	}
	err := s.opts.Catalog.FinalizeFeature(ctx, r.GetFeature())
	return &varvev1.FinalizeFeatureResponse{}, err
}

func brokerOut(b catalog.BrokerRow, controller meta.BrokerID) *varvev1.Broker {
	return &varvev1.Broker{
		Id: string(b.ID), Registered: true, Draining: b.Draining, Controller: b.ID == controller, Addresses: b.Addresses, Zone: b.Zone,
		Storage: b.Storage.String(), Start: b.Start, Version: b.Version, FormatLevel: uint32(b.Level), Features: b.Features, CapacityBytes: b.Capacity,
	}
}

func texts(ids []meta.BrokerID) (out []string) {
	for _, id := range ids {
		out = append(out, string(id))
	}
	return out
}
