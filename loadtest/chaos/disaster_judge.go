package main

import (
	"context"
	"crypto/sha256"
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
func (p *Play) again(ctx context.Context) {
	n, err := p.load.numbers.Again(ctx)
	if err == nil {
		err = some(n)
	}
	p.check(err, "%d numbered batches are sent again: each gets its first answer", n)
}

// judge reads every stream of the present cluster and holds it against what clients know.
func (p *Play) judge(ctx context.Context, r *Restored) {
	h := p.load.history()
	sent := newSent(&h)
	for _, s := range p.load.streams {
		if s.incarnation == 0 {
			continue
		}
		reads, err := cluster.ReadAll(ctx, p.load.client, s.producer.Stream)
		if err != nil {
			p.check(err, "%s", s.name)
		}
		for _, read := range reads {
			sum, err := sent.compare(read, s)
			if s.ack == sdk.AckArchive {
				err = errors.Join(err, r.broken(read.Log))
			}
			p.check(err, "%s shard %d: %d records, sha256 %.16x, as sent%s", s.name, read.Log.Shard, len(read.Records), sum, r.told(read.Log))
		}
		h.Reads = append(h.Reads, reads...)
	}
	numbered, err := cluster.ReadAll(ctx, p.load.client, p.load.log.Stream)
	h.Reads, err = append(h.Reads, numbered...), errors.Join(err, r.broken(p.load.log))
	verdict := check.Check(&h)
	if !verdict.OK() {
		err = errors.Join(err, errors.New(strings.Join(verdict.Examples, "; ")))
	}
	p.check(err, "%d records that clients were promised: none lost, doubled, out of order, or from another stream", verdict.Acked)
}

// broken says that what had been acknowledged as archived is not there.
func (r *Restored) broken(log check.Log) error {
	if n := len(r.gone[log]); n > 0 {
		return fmt.Errorf("%d records of %s had been acknowledged as archived", n, log)
	}
	return nil
}

// told lists what had been acknowledged and is not there, unless that was asked for.
func (r *Restored) told(log check.Log) string {
	gone := r.gone[log]
	if r.gone == nil {
		return ""
	}
	if len(gone) == 0 {
		return "; nothing acknowledged is gone"
	}
	slices.Sort(gone)
	var b strings.Builder
	for i := 0; i < len(gone); {
		n := i + 1
		for n < len(gone) && gone[n] == gone[n-1]+1 {
			n++
		}
		fmt.Fprintf(&b, ", %d to %d", gone[i], gone[n-1])
		i = n
	}
	return fmt.Sprintf("; %d acknowledged by a quorum never reached the bucket, at offsets %s", len(gone), b.String()[2:])
}

// Sent is what clients gave to each log, by offset, as far as they were told.
type Sent struct {
	at    map[check.Log]map[uint64]string
	doubt map[string]bool // values that had no answer: they may be anywhere
}

func newSent(h *check.History) *Sent {
	s := &Sent{at: map[check.Log]map[uint64]string{}, doubt: map[string]bool{}}
	for i := range h.Appends {
		switch a := &h.Appends[i]; a.Outcome {
		case check.Acked:
			if s.at[a.Log] == nil {
				s.at[a.Log] = map[uint64]string{}
			}
			s.at[a.Log][a.Offset] = a.Value
		case check.Unknown:
			s.doubt[a.Value] = true
		}
	}
	return s
}

// compare returns the checksum of a log as it was sent, up to where the read ended.
func (s *Sent) compare(read check.Read, of *stream) (sum []byte, err error) {
	sent, got := sha256.New(), sha256.New()
	for _, r := range read.Records {
		v, known := s.at[read.Log][r.Offset]
		if !known && s.doubt[r.Value] {
			v = r.Value
		}
		fmt.Fprintln(sent, v)
		fmt.Fprintln(got, r.Value)
	}
	sum = sent.Sum(nil)
	switch {
	case read.Log.Incarnation != of.incarnation:
		err = fmt.Errorf("it is incarnation %d, not %d", read.Log.Incarnation, of.incarnation)
	case len(read.Records) == 0:
		err = errors.New("it is empty")
	case read.Records[0].Offset != of.start:
		err = fmt.Errorf("it begins at offset %d, not %d", read.Records[0].Offset, of.start)
	case string(got.Sum(nil)) != string(sum):
		err = fmt.Errorf("what is read has %.16x", got.Sum(nil))
	}
	return sum, err
}

// names checks that a deleted stream is gone, and that another one of its name is empty.
func (p *Play) names(ctx context.Context) {
	p.checkTable(ctx)
	for _, s := range p.load.streams {
		if s.incarnation != 0 {
			continue
		}
		_, err := p.load.client.GetStream(ctx, s.producer.Stream)
		switch {
		case errors.Is(err, sdk.ErrNotFound), errors.Is(err, sdk.ErrStreamDeleted):
			err = nil
		case err == nil:
			err = errors.New("it is there")
		}
		p.check(err, "%s was deleted and stays so", s.name)
		if err = p.load.make(ctx, s); err == nil {
			err = errors.Join(p.empty(ctx, s), p.load.one(ctx, s, sdk.AckArchive))
		}
		p.check(err, "%s is made again and has nothing of the old one", s.name)
	}
}

func (p *Play) empty(ctx context.Context, s *stream) error {
	for shard := range s.shards {
		tail, err := p.load.client.CheckTail(ctx, sdk.Shard{Stream: s.producer.Stream, Incarnation: s.incarnation, Number: shard})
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
func (p *Play) apart(ctx context.Context, old, now *Side, r *Restored, begin time.Time) {
	before, since := old.front.Between(begin, r.relies), old.front.Between(r.relies, time.Now())
	err := some(len(deletes(before)))
	if late := deletes(since); len(late) > 0 {
		err = errors.Join(err, fmt.Errorf("%d requests, the first for %s after %v", len(late), late[0].Key, late[0].At.Sub(r.relies)))
	}
	p.check(err, "the old cluster deletes nothing any more but %d probes of its own; it had sent %d such requests before",
		len(front.Only(since, "DELETE", probeKey)), len(deletes(before)))
	p.check(p.believed(ctx, now), "the old cluster wrote %d more manifests and packs; another restore would go on where the new one ends",
		len(front.Only(since, "PUT", "manifests/"))+len(front.Only(since, "PUT", "packs/")))
}

// believed waits until a restore would find all that the cluster has, and nothing else.
func (p *Play) believed(ctx context.Context, c *Side) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	for {
		out, _, err := p.varve(ctx, c, "restore", "--dry-run", "--json")
		if err != nil {
			return err
		}
		would, err := ends(out)
		if err == nil {
			err = p.same(ctx, would)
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
func (p *Play) same(ctx context.Context, would map[check.Log]uint64) error {
	for log, end := range would {
		tail, err := p.load.client.CheckTail(ctx, sdk.Shard{Stream: log.Stream, Incarnation: log.Incarnation, Number: log.Shard})
		if err != nil {
			return err
		}
		if tail.Next != end {
			return fmt.Errorf("%s ends at %d, and would go on at %d", log, tail.Next, end)
		}
	}
	return nil
}
