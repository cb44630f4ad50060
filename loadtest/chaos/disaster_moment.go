package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// snapshotState is a snapshot, and what clients knew when it was taken.
type snapshotState struct {
	id           string
	ends, starts map[check.Log]uint64
	small        archivedStreams
}

// snapshot takes one while nobody appends.
func (d *disaster) snapshot(ctx context.Context) (*snapshotState, error) {
	m := &snapshotState{ends: map[check.Log]uint64{}, starts: map[check.Log]uint64{}, small: slices.Clone(d.archived)}
	for _, log := range d.load.logs() {
		tail, err := d.load.client.CheckTail(ctx, sdk.Shard{Stream: log.Stream, Incarnation: log.Incarnation, Number: log.Shard})
		if err != nil {
			return nil, err
		}
		m.ends[log], m.starts[log] = tail.Next, tail.Start
	}
	s, err := d.load.client.CreateSnapshot(ctx)
	for err == nil && s.GetState() == "taking" {
		if err = cluster.Sleep(ctx, 100*time.Millisecond); err == nil {
			var now []*sdk.Snapshot
			if now, err = d.load.client.Snapshots(ctx, s.GetId()); err == nil {
				s = now[0]
			}
		}
	}
	if err != nil {
		return nil, err
	}
	if s.GetState() != "kept" || s.GetMissing() > 0 {
		err = fmt.Errorf("it is %s, and %d shards may lack records", s.GetState(), s.GetMissing())
	}
	m.id = s.GetId()
	d.expect(err, "a snapshot of %d streams is taken; streams are trimmed, deleted and made again after it", s.GetStreams())
	return m, nil
}

// same compares where shards go on with where they ended. Streams that were deleted since
// are in no restore.
func (m *snapshotState) same(ends map[check.Log]uint64) error {
	if len(ends) == 0 {
		return fmt.Errorf("nothing came back")
	}
	for log, end := range ends {
		if then, there := m.ends[log]; !there || then != end {
			return fmt.Errorf("%s goes on at %d, and ended at %d", log, end, then)
		}
	}
	return nil
}

// back makes the streams what they were at a moment, but for those deleted since.
func (l *disasterLoad) back(to *snapshotState) {
	for _, s := range l.streams {
		log := check.Log{Stream: s.producer.Stream, Incarnation: s.incarnation}
		if _, there := to.ends[log]; there {
			s.start = to.starts[log]
		} else {
			s.incarnation = 0
		}
	}
}

// logs are the shards of the streams that live.
func (l *disasterLoad) logs() (all []check.Log) {
	for _, s := range l.streams {
		for n := range s.shards {
			if s.incarnation != 0 {
				all = append(all, check.Log{Stream: s.producer.Stream, Incarnation: s.incarnation, Shard: n})
			}
		}
	}
	return append(all, l.log, l.table)
}
