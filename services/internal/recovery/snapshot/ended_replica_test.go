package snapshot

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/tiering"
)

// endingShard is a host with one shard, whose replica ends during the first flush.
type endingShard struct {
	Host
	flushes int
}

func (s *endingShard) Lead(context.Context, meta.ShardID) (Shard, error) { return s, nil }
func (*endingShard) Lineage() meta.Lineage                               { return 1 }

func (*endingShard) Cut() (m *tiering.Manifest, of meta.SnapshotID) { return nil, of }

func (*endingShard) FindBroker(meta.BrokerID) (catalog.BrokerRow, bool) {
	return catalog.BrokerRow{}, false
}

func (s *endingShard) Flush(context.Context) (meta.LSN, error) {
	s.flushes++
	if s.flushes == 1 {
		return 0, meta.Errorf(meta.ErrUnavailable, "the shard has just begun to hibernate")
	}
	return 0, nil
}

func (s *endingShard) ConfirmedManifest(context.Context) (*tiering.Manifest, error) {
	return &tiering.Manifest{Lineage: 1, Epoch: 1, Mark: 5, ArchivedEnd: 5, NextOffset: meta.Offset(s.flushes)}, nil
}

func TestAShardWhoseReplicaEndsIsCapturedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kv := memkv.New(memkv.Options{})
		defer func() { _ = kv.Close() }()
		cluster := catalog.Cluster{ID: meta.ClusterID{1}, Level: catalog.Level, Generation: 1}
		if _, err := catalog.Initialize(t.Context(), kv, cluster); err != nil {
			t.Fatal(err)
		}
		c, err := catalog.Open(t.Context(), kv, catalog.Options{})
		if err != nil {
			t.Fatal(err)
		}
		s := New(Options{Host: new(endingShard), Catalog: c})
		shards := []catalog.ShardRow{{State: catalog.ShardServed}}
		_, missing, err := s.captureStreams(t.Context(), []catalog.StreamShards{{Shards: shards}})
		if err != nil || len(missing) > 0 || shards[0].Base.Next != 2 {
			t.Errorf("captured next offset = %d, missing %v (error %v), want 2 and nothing missing", shards[0].Base.Next, missing, err)
		}
	})
}
