package api

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/table"
)

// markTable sets [catalog.StreamConfig.Table] when a key is written to a stream that lacks it, as the tables
// of earlier releases do. A stream that has configs from a Kafka client, or records from another partitioner,
// stays as it is. After a failure, a write a minute later tries again.
func (s Tables) markTable(ctx context.Context, t *target, shard *table.Config) {
	if t.Config.Table || t.Config.Properties != "" || t.Revision == 0 || !s.catalog.Enabled(catalog.FeatureStreamOptions) {
		return
	}
	if _, tried := s.marked.Get(t.Shard(0)); tried {
		return
	}
	s.marked.Put(t.Shard(0), struct{}{})
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if !s.tables.Complete(ctx, shard) {
		return
	}
	config := t.Config
	config.Table = true
	if _, err := s.catalog.UpdateStream(ctx, t.Name, config, t.Revision); err != nil {
		s.opts.Logger.Debug("marking a stream as a table failed", "stream", t.Name.String(), "error", err)
	}
	s.broker.Streams().Forget(t.Name)
}
