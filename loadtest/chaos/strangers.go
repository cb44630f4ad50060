package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/infra/testkit/disk"
	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// allStrangers cuts the power of all brokers while they owe the disk what they
// acknowledged: none knows what it lost. A shard waits for copies that are no more, and
// says so, until an operator gives them up; the loss is what he is told, to the record.
func (s *Stage) allStrangers(ctx context.Context) (h check.History, givenUp int, err error) {
	// A flush between the last append and the power cut leaves nothing to lose.
	for try := range 5 {
		h, givenUp, err = s.cutUnsynced(ctx, fmt.Sprint(namespace, "/unsynced-", try))
		if report := check.Check(&h); givenUp > 0 || err != nil || !report.OK() {
			return h, givenUp, err
		}
	}
	return h, 0, errors.New("no acknowledged record was lost in five power cuts, so the scenario tested nothing")
}

// cutUnsynced writes a new stream, cuts the power of all brokers and abandons the stream's shard.
func (s *Stage) cutUnsynced(ctx context.Context, stream string) (h check.History, givenUp int, err error) {
	c, err := cluster.Dial(s.Servers)
	if err != nil {
		return h, 0, err
	}
	defer c.Close()
	if _, err := c.CreateNamespace(ctx, namespace, nil, ""); err != nil && !errors.Is(err, sdk.ErrExists) {
		return h, 0, err
	}
	made, err := c.CreateStream(ctx, stream, sdk.CreateOptions{Shards: 1})
	if err != nil {
		return h, 0, err
	}
	shard := sdk.Shard{Stream: stream, Incarnation: made.GetIncarnation()}
	log := check.Log{Stream: stream, Incarnation: shard.Incarnation}
	notes := &cluster.Notes{Begin: time.Now()}
	write := func(from, count int) error {
		for n := from; n < from+count; n++ {
			i := notes.Ask(check.Append{Value: cluster.Value(0, n), Log: log})
			at, err := c.Append(ctx, stream, []sdk.Record{{Value: []byte(cluster.Value(0, n))}})
			if notes.Answer(i, stream, at.Position, err); err != nil {
				return err
			}
		}
		return nil
	}
	// A flush comes every second, and the last ones are met by none.
	if err := errors.Join(write(0, 300), cluster.Sleep(ctx, 1500*time.Millisecond), write(300, 50)); err != nil {
		return h, 0, err
	}
	if err := s.lights(ctx, disk.Nothing); err != nil {
		return h, 0, err
	}
	if err := s.Serving(ctx); err != nil {
		return h, 0, err
	}
	told, err := s.abandon(ctx, c, shard)
	if err != nil {
		return h, 0, err
	}
	reads, err := cluster.ReadAll(ctx, c, stream)
	h = notes.All()
	h.Reads = reads
	for _, a := range h.Appends {
		if a.Offset >= told.GetNextOffset() {
			givenUp++
		}
	}
	return h, givenUp, err
}

// abandon gives up a shard that nobody can lead, as its own description says.
func (s *Stage) abandon(ctx context.Context, c *sdk.Client, shard sdk.Shard) (*sdk.Abandoned, error) {
	d, err := s.waits(ctx, c, shard)
	if err != nil {
		return nil, err
	}
	var lost []string
	for _, m := range d.GetMembers() {
		lost = append(lost, m.GetStorage())
	}
	would, err := c.AbandonShard(ctx, shard, lost, true)
	if err != nil {
		return nil, err
	}
	did, err := c.AbandonShard(ctx, shard, lost, false)
	if err == nil && did.GetNextOffset() != would.GetNextOffset() {
		err = fmt.Errorf("an abandon would have kept offsets below %d, and kept those below %d", would.GetNextOffset(), did.GetNextOffset())
	}
	return did, err
}
