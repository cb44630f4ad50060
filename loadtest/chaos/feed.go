package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/cluster/fault"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
)

const (
	feedStream  = namespace + "/feed/all"
	feedShards  = 4
	feedSources = 1000
	feedWriters = 25
)

// feedLoad is a feed, its sources, and a reader that follows it.
type feedLoad struct {
	*smallStreams
	feeds     varvev1connect.FeedServiceClient
	delivered atomic.Int64 // To that reader.
}

// feed writes to the sources of a feed during many faults. It returns the history of the sources. A fault of the feed is an error.
func (s *Stage) feed(ctx context.Context) (h check.History, _ int, err error) {
	f := &feedLoad{
		smallStreams: &smallStreams{client: s.small.client, notes: &cluster.Notes{Begin: time.Now()}, streams: make([]smallStream, feedSources)},
		feeds:        varvev1connect.NewFeedServiceClient(&http.Client{Timeout: cluster.Patience}, "http://"+s.Brokers[0].Options.Address),
	}
	if err := f.setUp(ctx); err != nil {
		return h, 0, fmt.Errorf("creating the feed and its sources: %w", err)
	}
	reading, leave := context.WithCancel(ctx)
	writing, stop := context.WithCancel(ctx)
	var reader, writers sync.WaitGroup
	var followed []sdk.Record
	var sentAway error
	reader.Go(func() { followed, sentAway = f.follow(reading) })
	for w := range feedWriters {
		random := rand.New(rand.NewPCG(s.random.Uint64(), 0))
		writers.Go(func() { f.writer(writing, w, random) })
	}
	err = errors.Join(s.feedFaults(ctx), s.Serving(ctx))
	stop()
	writers.Wait()
	h = f.notes.All()
	// The copies must arrive before any further call, which might restart a source that a failover has forgotten.
	err = errors.Join(err, f.awaitCopies(ctx, check.Check(&h).Acked))
	sources, unread := f.readSources(ctx)
	if err = errors.Join(err, unread); unread == nil {
		stored := 0 // This includes appends that were not answered.
		for _, source := range sources {
			stored += len(source.Records)
		}
		err = errors.Join(err, f.awaitCopies(ctx, stored), f.checkStored(ctx, sources))
	}
	leave()
	reader.Wait()
	if wrong := errors.Join(sentAway, checkFeed(sources, followed)); wrong != nil && unread == nil {
		err = errors.Join(err, fmt.Errorf("the reader that followed the feed: %w", wrong))
	}
	h.Reads = sources
	return h, 0, err
}

// feedFaults kills each broker, freezes one, isolates one, stops the store, and restarts each broker.
func (s *Stage) feedFaults(ctx context.Context) error {
	order := s.random.Perm(len(s.Brokers))
	var links []fault.Link
	for _, other := range order[1:] {
		links = append(links, fault.Link{From: order[0], To: other}, fault.Link{From: other, To: order[0]})
	}
	for _, step := range []func() error{
		func() error { return eachBroker((*Stage).kill)(s, ctx) },
		func() error { return s.pause(ctx, s.Brokers[order[1]]) },
		func() error { return fault.Partition(s.Network, links...).For(ctx, 3*s.beat) },
		func() error { return s.outage(ctx) },
		func() error { // The new leaders must take over without the bucket.
			victim := s.Brokers[order[2]]
			victim.Kill()
			defer victim.Start()
			return s.outage(ctx)
		},
		func() error { return eachBroker((*Stage).restart)(s, ctx) },
	} {
		if err := errors.Join(s.rest(ctx), step(), s.Serving(ctx)); err != nil {
			return err
		}
	}
	return nil
}

func (f *feedLoad) setUp(ctx context.Context) error {
	_, err := f.feeds.CreateFeed(ctx, &varvev1.CreateFeedRequest{
		Stream: feedStream, Shards: feedShards, Feed: &varvev1.Feed{Patterns: []string{"feed/source/*"}},
	})
	if err != nil {
		return err
	}
	return f.each(ctx, func(ctx context.Context, i int) error {
		f.streams[i].log.Stream = fmt.Sprintf("%s/feed/source/%d", namespace, i)
		if err := f.create(ctx, i); err != nil {
			return err
		}
		return f.append(ctx, i, sdk.AckQuorum)
	})
}

// writer appends to its share of the sources until ctx ends. It prefers the first ones, so that some always have
// copies in flight and others become idle.
func (f *feedLoad) writer(ctx context.Context, w int, random *rand.Rand) {
	for cluster.Sleep(ctx, smallPause) == nil {
		try, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
		i := w + feedWriters*random.IntN(1+random.IntN(feedSources/feedWriters))
		_ = f.append(try, i, sdk.AckQuorum) // The history records the outcome.
		cancel()
	}
}

// follow returns what the feed has delivered when ctx ends.
func (f *feedLoad) follow(ctx context.Context) (copies []sdk.Record, _ error) {
	for r, err := range f.client.Read(ctx, feedStream, sdk.FromStart(), sdk.Follow()) {
		if ctx.Err() != nil {
			break
		} else if err != nil {
			return copies, err
		}
		copies = append(copies, r)
		f.delivered.Add(1)
	}
	return copies, nil
}

func (f *feedLoad) readSources(ctx context.Context) ([]check.Read, error) {
	reads := make([][]check.Read, len(f.streams))
	err := f.each(ctx, func(ctx context.Context, i int) (err error) {
		reads[i], err = cluster.ReadAll(ctx, f.client, f.streams[i].log.Stream)
		return err
	})
	return slices.Concat(reads...), err
}

// awaitCopies waits until the feed has delivered a number of records, and reports none as late or missed.
func (f *feedLoad) awaitCopies(ctx context.Context, want int) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	var last *varvev1.DescribeFeedResponse
	for {
		d, err := f.feeds.DescribeFeed(ctx, &varvev1.DescribeFeedRequest{Stream: feedStream})
		if err == nil {
			last = d
			missed := last.GetMissed().GetDeleted() + last.GetMissed().GetRemoved()
			if f.delivered.Load() >= int64(want) && !last.GetPartial() && last.GetLag().GetSources() == 0 && missed == 0 {
				return nil
			}
		}
		if late := cluster.Sleep(ctx, 200*time.Millisecond); late != nil {
			return fmt.Errorf("the feed has delivered %d of %d records, and its state is {%v}: %w", f.delivered.Load(), want, last, errors.Join(err, late))
		}
	}
}

// checkStored reads the feed again, and compares it with the sources.
func (f *feedLoad) checkStored(ctx context.Context, sources []check.Read) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	var copies []sdk.Record
	for shard := range uint32(feedShards) {
		tail, err := f.client.CheckTail(ctx, sdk.Shard{Stream: feedStream, Number: shard})
		if err != nil {
			return err
		}
		for r, err := range f.client.Read(ctx, feedStream, sdk.InShard(shard), sdk.FromStart(), sdk.Follow(), sdk.Limit(tail.Next)) {
			if err != nil {
				return err
			}
			copies = append(copies, r)
		}
	}
	if err := checkFeed(sources, copies); err != nil {
		return fmt.Errorf("the feed: %w", err)
	}
	return nil
}
