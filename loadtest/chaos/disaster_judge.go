package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/infra/testkit/front"
	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// again checks that a producer goes on where it was: what it sends again is not stored twice.
func (d *disaster) again(ctx context.Context) {
	n, err := d.load.numbers.Again(ctx)
	if err == nil {
		err = some(n)
	}
	d.expect(err, "%d numbered batches are sent again: each gets its first answer", n)
}

// judge reads every stream of the present cluster and holds it against what clients know.
func (d *disaster) judge(ctx context.Context, r *restoreResult) {
	h := d.load.history()
	for _, s := range d.load.streams {
		if s.incarnation == 0 {
			continue
		}
		reads, err := cluster.ReadAll(ctx, d.load.client, s.producer.Stream)
		d.expect(err, "%s can be read", s.name)
		for _, read := range reads {
			d.expect(s.matches(read, &h), "%s has the records that were sent", read.Log)
			if s.ack == sdk.AckArchive {
				d.expect(r.broken(read.Log), "no archived record is lost")
			}
		}
		h.Reads = append(h.Reads, reads...)
	}
	numbered, err := cluster.ReadAll(ctx, d.load.client, d.load.log.Stream)
	h.Reads, err = append(h.Reads, numbered...), errors.Join(err, r.broken(d.load.log))
	d.judged = h
	verdict := check.Check(&h)
	if !verdict.OK() {
		err = errors.Join(err, errors.New(strings.Join(verdict.Examples, "; ")))
	}
	d.expect(err, "none of %d acknowledged records is lost, duplicated, reordered or changed", verdict.Acked)
}

// broken says that what had been acknowledged as archived is not there.
func (r *restoreResult) broken(log check.Log) error {
	if n := len(r.gone[log]); n > 0 {
		return fmt.Errorf("%d records of %s had been acknowledged as archived", n, log)
	}
	return nil
}

// matches checks which incarnation a read has found, where that begins, and what it holds.
func (s *busyStream) matches(read check.Read, h *check.History) error {
	switch {
	case read.Log.Incarnation != s.incarnation:
		return fmt.Errorf("it is incarnation %d, not %d", read.Log.Incarnation, s.incarnation)
	case len(read.Records) == 0:
		return errors.New("it is empty")
	case read.Records[0].Offset != s.start:
		return fmt.Errorf("it begins at offset %d, not %d", read.Records[0].Offset, s.start)
	}
	return asSent(read, h)
}

// asSent compares each record with the append that was acknowledged at its offset. An append without
// an answer may be anywhere. Package check does this only for a read that begins at offset 0.
func asSent(read check.Read, h *check.History) error {
	acked := map[uint64]string{}
	unanswered := map[string]bool{}
	for _, a := range h.Appends {
		if a.Outcome == check.Acked && a.Log == read.Log {
			acked[a.Offset] = a.Value
		}
		if a.Outcome == check.Unknown {
			unanswered[a.Value] = true
		}
	}
	for _, r := range read.Records {
		want, isAcked := acked[r.Offset]
		if !isAcked && unanswered[r.Value] {
			continue
		}
		if r.Value != want {
			return fmt.Errorf("offset %d has %q, want %q", r.Offset, r.Value, want)
		}
	}
	return nil
}

// names checks that a deleted stream is gone, and that another one of its name is empty.
func (d *disaster) names(ctx context.Context) {
	d.checkTable(ctx)
	for _, s := range d.load.streams {
		if s.incarnation != 0 {
			continue
		}
		_, err := d.load.client.GetStream(ctx, s.producer.Stream)
		switch {
		case errors.Is(err, sdk.ErrNotFound), errors.Is(err, sdk.ErrStreamDeleted):
			err = nil
		case err == nil:
			err = errors.New("it is there")
		}
		d.expect(err, "%s was deleted and stays so", s.name)
		if err = d.load.make(ctx, s); err == nil {
			err = errors.Join(d.empty(ctx, s), d.load.one(ctx, s, sdk.AckArchive))
		}
		d.expect(err, "%s is made again and has nothing of the old one", s.name)
	}
}

func (d *disaster) empty(ctx context.Context, s *busyStream) error {
	for shard := range s.shards {
		tail, err := d.load.client.CheckTail(ctx, sdk.Shard{Stream: s.producer.Stream, Incarnation: s.incarnation, Number: shard})
		if err != nil {
			return err
		}
		if tail.Next > 0 {
			return fmt.Errorf("shard %d ends at %d", shard, tail.Next)
		}
	}
	return nil
}

// probeKey begins the keys of the objects that brokers write and delete to test the bucket.
const probeKey = "streams/~probe"

// deletes returns the requests that delete something other than a probe.
func deletes(all []front.Request) []front.Request {
	return slices.DeleteFunc(front.Only(all, "DELETE", ""), func(r front.Request) bool { return strings.HasPrefix(r.Key, probeKey) })
}

// apart checks that a cluster whose bucket was taken over did nothing in it that counts.
func (d *disaster) apart(ctx context.Context, old, now *Cluster, r *restoreResult, begin time.Time) {
	before, since := old.front.Between(begin, r.relies), old.front.Between(r.relies, time.Now())
	err := some(len(deletes(before)))
	if late := deletes(since); len(late) > 0 {
		err = errors.Join(err, fmt.Errorf("%d requests, the first for %s after %v", len(late), late[0].Key, late[0].At.Sub(r.relies)))
	}
	d.expect(err, "the old cluster deleted objects before the restore, and only its probes since")
	d.expect(d.believed(ctx, now), "another restore would go on where the new cluster ends")
}

// believed waits until a restore would find all that the cluster has, and nothing else.
func (d *disaster) believed(ctx context.Context, c *Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	for {
		out, _, err := c.Brokers[0].Restore(ctx, "--dry-run", "--json")
		if err != nil {
			return err
		}
		would, err := ends(out)
		if err == nil {
			err = d.same(ctx, would)
		}
		if err == nil {
			return nil
		}
		if late := cluster.Sleep(ctx, time.Second); late != nil {
			return errors.Join(err, late)
		}
	}
}

// same compares where shards end with where they would go on.
func (d *disaster) same(ctx context.Context, would map[check.Log]uint64) error {
	for log, end := range would {
		tail, err := d.load.client.CheckTail(ctx, sdk.Shard{Stream: log.Stream, Incarnation: log.Incarnation, Number: log.Shard})
		if err != nil {
			return err
		}
		if tail.Next != end {
			return fmt.Errorf("%s ends at %d, and would go on at %d", log, tail.Next, end)
		}
	}
	return nil
}
