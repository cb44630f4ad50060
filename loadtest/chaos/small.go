package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

const (
	smallWriters  = 8
	smallPause    = 40 * time.Millisecond // Between two appends of one writer.
	smallRecreate = 100                   // One operation in this many deletes a stream and creates it again.
	smallCalls    = 256                   // Concurrent calls while all streams are created, archived or read.
)

// smallStreams are many streams with a few records each, which the brokers archive in packs. They
// last for all scenarios of a cluster, so a later scenario finds the records that compaction lost.
type smallStreams struct {
	client   *sdk.Client
	notes    *cluster.Notes
	streams  []smallStream
	reported check.Report // The verdict after the previous scenario.
}

// smallStream is used by one goroutine at a time.
type smallStream struct {
	log      check.Log
	appends  int
	deleting bool // The incarnation in log may be deleted, and the next one is not known yet.
}

// newSmallStreams creates the streams and archives a record in each.
func newSmallStreams(ctx context.Context, servers string, count int) (_ *smallStreams, err error) {
	s := &smallStreams{notes: &cluster.Notes{Begin: time.Now()}, streams: make([]smallStream, count)}
	if s.client, err = cluster.Dial(servers); err != nil {
		return nil, err
	}
	if _, err = s.client.CreateNamespace(ctx, namespace, nil, ""); err == nil || errors.Is(err, sdk.ErrExists) {
		err = s.each(ctx, func(ctx context.Context, i int) error {
			s.streams[i].log.Stream = fmt.Sprintf("%s/small/%d", namespace, i)
			if err := s.create(ctx, i); err != nil {
				return err
			}
			return s.append(ctx, i, sdk.AckArchive)
		})
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("creating the small streams: %w", err), s.client.Close())
	}
	return s, nil
}

// each calls f for all streams, and stops at the first error.
func (s *smallStreams) each(ctx context.Context, f func(ctx context.Context, i int) error) error {
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(smallCalls)
	for i := range s.streams {
		calls.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, 2*cluster.Patience)
			defer cancel()
			return f(ctx, i)
		})
	}
	return calls.Wait()
}

// create creates a stream, or finds the one that an earlier call created without an answer.
func (s *smallStreams) create(ctx context.Context, i int) error {
	st := &s.streams[i]
	made, err := s.client.CreateStream(ctx, st.log.Stream, sdk.CreateOptions{Shards: 1})
	if errors.Is(err, sdk.ErrExists) {
		made, err = s.client.GetStream(ctx, st.log.Stream)
	}
	if err == nil {
		st.log.Incarnation, st.deleting = made.GetIncarnation(), false
	}
	return err
}

// recreate replaces a stream by its next incarnation. After an error it must be called again.
func (s *smallStreams) recreate(ctx context.Context, i int) error {
	st := &s.streams[i]
	st.deleting = true
	_, err := s.client.DeleteStream(ctx, st.log.Stream, st.log.Incarnation)
	if err != nil && !errors.Is(err, sdk.ErrNotFound) && !errors.Is(err, sdk.ErrStreamDeleted) {
		return err
	}
	return s.create(ctx, i)
}

func (s *smallStreams) append(ctx context.Context, i int, ack sdk.Ack) error {
	st := &s.streams[i]
	if st.deleting {
		if err := s.recreate(ctx, i); err != nil {
			return err
		}
	}
	value := cluster.Value(i, st.appends)
	st.appends++
	n := s.notes.Ask(check.Append{Client: i, Value: value, Log: st.log})
	at, err := s.client.Append(ctx, st.log.Stream, []sdk.Record{{Value: []byte(value)}}, sdk.AppendOptions{Ack: ack, Incarnation: st.log.Incarnation, Idempotent: true})
	s.notes.Answer(n, st.log.Stream, at.Position, err)
	return err
}

// write appends to random streams until stop is called. If recreating is set, it also deletes
// streams and creates them again.
func (s *smallStreams) write(ctx context.Context, seed uint64, recreating bool) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var writers sync.WaitGroup
	for w := range min(smallWriters, len(s.streams)) {
		random := rand.New(rand.NewPCG(seed, uint64(w)))
		own := (len(s.streams) - w + smallWriters - 1) / smallWriters
		writers.Go(func() {
			for cluster.Sleep(ctx, smallPause) == nil {
				try, cancel := context.WithTimeout(ctx, 3*time.Second)
				// Faults make calls fail. The history records the outcome of each append.
				if i := w + smallWriters*random.IntN(own); recreating && random.IntN(smallRecreate) == 0 {
					_ = s.recreate(try, i)
				} else {
					_ = s.append(try, i, sdk.AckQuorum)
				}
				cancel()
			}
		})
	}
	return func() {
		cancel()
		writers.Wait()
	}
}

// verify archives a last record in every stream, reads all of them, and adds to a report what is
// new in their history since the previous call.
func (s *smallStreams) verify(ctx context.Context, r *check.Report) error {
	reads := make([][]check.Read, len(s.streams))
	err := s.each(ctx, func(ctx context.Context, i int) (err error) {
		if err = s.append(ctx, i, sdk.AckArchive); err == nil {
			reads[i], err = cluster.ReadAll(ctx, s.client, s.streams[i].log.Stream)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("the small streams: %w", err)
	}
	h := s.notes.All()
	h.Reads = slices.Concat(reads...)
	now := check.Check(&h)
	for f := range now.Count {
		r.Count[f] += max(0, now.Count[f]-s.reported.Count[f])
	}
	for _, example := range now.Examples {
		if !slices.Contains(s.reported.Examples, example) {
			r.Examples = append(r.Examples, example)
		}
	}
	s.reported = now
	return nil
}
