package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// busyStream is one stream of the load.
type busyStream struct {
	name   string // without the namespace
	shards uint32
	ack    sdk.Ack
	fate   func(*disasterLoad, context.Context, *busyStream) error // what happens to it under load; nil: nothing

	incarnation uint64 // 0 once it is deleted
	start       uint64 // its first offset, of each shard
	producer    cluster.Producer
}

// plans are the streams: acknowledged by a quorum or by the bucket, with one order or
// several, whole or not. The names are such that one's objects could be taken for another's.
func plans() []*busyStream {
	return []*busyStream{
		{name: "orders", shards: 1, ack: sdk.AckQuorum},
		{name: "orders/parts", shards: 3, ack: sdk.AckQuorum},
		{name: "ledger", shards: 1, ack: sdk.AckArchive},
		{name: "ledger/parts", shards: 3, ack: sdk.AckArchive},
		{name: "trimmed", shards: 1, ack: sdk.AckArchive, fate: (*disasterLoad).trim},
		{name: "gone", shards: 1, ack: sdk.AckArchive, fate: (*disasterLoad).remove},
		{name: "again", shards: 2, ack: sdk.AckArchive, fate: (*disasterLoad).recreate},
	}
}

// disasterLoad is what clients append, to one cluster after the other, and all that they know of
// it. The streams outlive the clusters.
type disasterLoad struct {
	begin   time.Time
	streams []*busyStream
	log     check.Log // of the client that numbers its batches
	numbers *cluster.Retrier
	table   check.Log

	ones int // records appended one by one

	client *sdk.Client   // of the present cluster
	past   check.History // of clients that have ended
}

func newDisasterLoad() *disasterLoad {
	l := &disasterLoad{begin: time.Now(), streams: plans()}
	for i, s := range l.streams {
		s.producer = cluster.Producer{ID: i, Stream: namespace + "/" + s.name, Every: 8 * time.Millisecond}
	}
	return l
}

// create makes the streams, on the first cluster.
func (l *disasterLoad) create(ctx context.Context, servers string, random *rand.Rand) (err error) {
	if l.client, err = cluster.Dial(servers); err != nil {
		return err
	}
	if _, err := l.client.CreateNamespace(ctx, namespace, nil, ""); err != nil {
		return err
	}
	for _, s := range l.streams {
		if err := l.found(ctx, s); err != nil {
			return err
		}
	}
	l.log.Stream = namespace + "/numbered"
	made, err := l.client.CreateStream(ctx, l.log.Stream, sdk.CreateOptions{Shards: 1})
	if err != nil {
		return err
	}
	l.log.Incarnation = made.GetIncarnation()
	l.numbers = cluster.NewRetrier(servers, len(l.streams), l.log, &cluster.Notes{Begin: l.begin}, random)
	l.numbers.Ack = sdk.AckArchive
	return nil
}

// found makes a stream that the bucket knows of: one of which nothing was ever archived is
// gone with its cluster.
func (l *disasterLoad) found(ctx context.Context, s *busyStream) error {
	if err := l.make(ctx, s); err != nil {
		return err
	}
	return l.one(ctx, s, sdk.AckArchive)
}

// one appends one record to a stream, whatever it takes.
func (l *disasterLoad) one(ctx context.Context, s *busyStream, ack sdk.Ack) error {
	id := len(l.streams) + 1
	notes, v := &cluster.Notes{Begin: l.begin}, cluster.Value(id, l.ones)
	l.ones++
	i := notes.Ask(check.Append{Client: id, Value: v})
	at, err := l.client.Append(ctx, s.producer.Stream, []sdk.Record{{Value: []byte(v)}}, sdk.AppendOptions{Idempotent: true, Ack: ack})
	notes.Answer(i, s.producer.Stream, at.Position, err)
	l.past.Add(notes.All())
	return err
}

func (l *disasterLoad) make(ctx context.Context, s *busyStream) error {
	made, err := l.client.CreateStream(ctx, s.producer.Stream, sdk.CreateOptions{Shards: s.shards})
	if err == nil {
		s.incarnation, s.start = made.GetIncarnation(), 0
	}
	return err
}

// meet is what happens to some of the streams under load.
func (l *disasterLoad) meet(ctx context.Context) error {
	for _, s := range l.streams {
		if s.fate == nil {
			continue
		}
		if err := s.fate(l, ctx, s); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}

func (l *disasterLoad) trim(ctx context.Context, s *busyStream) error {
	shard := sdk.Shard{Stream: s.producer.Stream, Incarnation: s.incarnation}
	// On a slow machine, the load may not have added a record to the first one yet.
	if err := l.one(ctx, s, s.ack); err != nil {
		return err
	}
	tail, err := l.client.CheckTail(ctx, shard)
	if err == nil {
		tail, err = l.client.Trim(ctx, shard, tail.Next/2)
	}
	if err == nil && tail.Start == 0 {
		err = errors.New("there was nothing to trim")
	}
	s.start = tail.Start
	return err
}

func (l *disasterLoad) remove(ctx context.Context, s *busyStream) error {
	deleted, err := l.client.DeleteStream(ctx, s.producer.Stream, s.incarnation)
	if err == nil && !deleted.Safe {
		err = errors.New("the delete was not safe against a restore, with a bucket that is there")
	}
	s.incarnation = 0
	return err
}

func (l *disasterLoad) recreate(ctx context.Context, s *busyStream) error {
	return errors.Join(l.remove(ctx, s), l.found(ctx, s))
}

// loadPeriod is the clients' work on one cluster for a while.
type loadPeriod struct {
	notes   []*cluster.Notes
	stop    context.CancelFunc
	running sync.WaitGroup
}

// run sets the clients to work on the present cluster. With noise, nobody waits for the
// bucket, and the client that numbers its batches rests.
func (l *disasterLoad) run(noise bool) *loadPeriod {
	ctx, stop := context.WithCancel(context.Background())
	c, leg := l.client, &loadPeriod{stop: stop}
	for _, s := range l.streams {
		notes, o := &cluster.Notes{Begin: l.begin}, sdk.ProducerOptions{Ack: s.ack}
		if noise {
			o.Ack = sdk.AckQuorum
		}
		leg.notes = append(leg.notes, notes)
		leg.running.Go(func() { s.producer.Run(ctx, c, notes, o) })
	}
	if !noise {
		leg.running.Go(func() { l.numbers.Run(ctx) })
	}
	return leg
}

// end lets the clients finish, and returns what they know.
func (g *loadPeriod) end() (h check.History) {
	g.stop()
	g.running.Wait()
	for _, n := range g.notes {
		h.Add(n.All())
	}
	return h
}

// history is all that clients know.
func (l *disasterLoad) history() (h check.History) {
	h.Add(l.past)
	h.Add(l.numbers.Notes.All())
	return h
}
