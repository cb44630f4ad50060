package main

import (
	"context"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// checkCopied reads with the release's command, and so with its SDK, a stream that has the gaps of a copy from Kafka.
func checkCopied(ctx context.Context, b builds, dir string) error {
	s, err := newSingle(b, dir)
	if err != nil {
		return err
	}
	s.kafka = ""
	return s.serve(ctx, b.head, killed, func(cli) error {
		client, err := sdk.Dial(s.address)
		if err != nil {
			return err
		}
		defer func() { _ = client.Close() }() // Nothing is queued.
		if err := copyWithGaps(ctx, client.Migration(), "app/s"); err != nil {
			return err
		}
		old := s.cli(b.old)
		for _, line := range []string{
			`read app/s --from start -> ^first\nsecond\n$`,
			`read app/s --group billing --no-commit -> ^second\n$`,
			`third | append app/s`,
			`read app/s --from start -> ^first\nsecond\nthird\n$`,
		} {
			if err := old.expect(ctx, line); err != nil {
				return err
			}
		}
		return nil
	}, "--auto-create")
}

// copyWithGaps leaves gaps before, between and after two records, and a group between them.
func copyWithGaps(ctx context.Context, m sdk.Migration, stream string) error {
	const start, position, end = 10, 15, 30
	var batches []byte
	for i, value := range []string{"first", "second"} {
		one, err := new(batch.Codec).Encode([]batch.Record{{Value: []byte(value), Time: 1}}, batch.None, batch.NoProducer())
		if err != nil {
			return err
		}
		batch.SetBase(one, int64(start+2+10*i), -1)
		batches = append(batches, one...)
	}
	if _, err := m.Begin(ctx, &varvev1.BeginCopyRequest{Stream: stream, Source: "kafka", Shards: 1}); err != nil {
		return err
	}
	if _, err := m.Append(ctx, &varvev1.AppendCopyRequest{Stream: stream, StartOffset: start, NextOffset: end, Batches: batches}); err != nil {
		return err
	}
	_, err := m.Promote(ctx, &varvev1.PromoteCopyRequest{Stream: stream, Shards: []*varvev1.PartitionEnd{{
		StartOffset: start, NextOffset: end, Positions: []*varvev1.CopiedPosition{{Group: "billing", Offset: position}},
	}}})
	return err
}
