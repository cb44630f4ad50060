package recordapi

import (
	"context"
	"fmt"
	"strconv"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/recompress"
	"github.com/varve-io/varve/services/internal/broker"
)

// This file applies a topic's compression.type to the batches of Kafka clients. The batches of other
// clients keep their codec, because a shard recognizes their retries by the checksum.

// topicCompression returns the compression that a topic gives a batch which was sent with a codec.
// It reports false if the batch stays as it is. As in Kafka, a level alone is no reason to compress again.
func topicCompression(c *api.StreamConfig, sent batch.Compression) (recompress.Target, bool) {
	name, set := c.Properties["compression.type"]
	if !set {
		return recompress.Target{}, false
	}
	if name == "uncompressed" {
		return recompress.Target{}, c.KafkaRules && sent != batch.None
	}
	for _, compression := range [...]batch.Compression{batch.Gzip, batch.Snappy, batch.LZ4, batch.Zstd} {
		if name == compression.String() {
			level, _ := strconv.Atoi(c.Properties["compression."+name+".level"]) // A missing level is 0, which selects the default.
			return recompress.Target{Compression: compression, Level: level}, compression != sent
		}
	}
	return recompress.Target{}, false
}

// takeSlot takes a slot of the codec, which the caller must leave. Unless wait is set, it may return broker.ErrWouldWait.
func (s *submission) takeSlot(ctx context.Context, wait bool) error {
	if err := ctx.Err(); err != nil { // A request may hold enough small batches for minutes of work.
		return fmt.Errorf("the request ended before the batch was decompressed or compressed: %w", err)
	}
	if wait {
		s.records.codec.TakeSlot()
	} else if !s.records.codec.TryTakeSlot() {
		return broker.ErrWouldWait
	}
	return nil
}

// recompress returns a valid batch in the topic's compression. Unless wait is set, it may return broker.ErrWouldWait.
func (s *submission) recompress(ctx context.Context, data []byte, to recompress.Target, wait bool) ([]byte, error) {
	if err := s.takeSlot(ctx, wait); err != nil {
		return nil, err
	}
	codec := s.records.codec
	defer codec.Leave()
	out, err := codec.Compressor.Recompress(&codec.Codec, data, to)
	if err != nil {
		return nil, err
	}
	// A larger batch makes a retention by size remove records sooner, so the stream must have asked for it.
	if len(out) > len(data) && !s.target.Config.KafkaRules {
		return data, nil
	}
	if limit := s.target.Effective.BatchLimit(); len(out) > max(limit, len(data)) {
		return nil, meta.Errorf(meta.ErrInvalid, "%w: it has %d bytes with the compression.type of stream %s, whose max.message.bytes is %d",
			batch.ErrTooLarge, len(out), s.target.Name, limit)
	}
	return out, nil
}
