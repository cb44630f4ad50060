package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/infra/testkit/front"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/cluster/fault"
	"github.com/varve-io/varve/sdk"
)

// refusedUploads makes the store refuse the segments of three streams, and writes to them
// until they are throttled. Another stream must then still pass more than the log's budget.
func (s *Stage) refusedUploads(ctx context.Context) error {
	const (
		refused = 3
		record  = 512 << 10
		budget  = 64 << 20 // of the brokers' logs
	)
	s.front.Disturb(front.Trouble{Refuse: "~refused-"})
	defer s.front.Disturb(front.Trouble{})
	var probes []*probe
	for i := range refused {
		p, err := s.probe(ctx, fmt.Sprint("uploads/refused-", i), nil)
		if err == nil {
			err = p.append(ctx, sdk.AckQuorum, record)
		}
		if err != nil {
			return err
		}
		probes = append(probes, p)
	}
	err := awaitHealth(ctx, s.load.admin, "three unarchivable shards", func(h *sdk.ClusterHealth) bool { return h.GetUnarchivableShards() == refused })
	if err != nil {
		return err
	}
	for _, p := range probes {
		for throttled := false; !throttled; {
			if p.count > budget/record {
				return fmt.Errorf("%s cannot be archived, and took more than the log's budget", p.log.Stream)
			}
			try, cancel := context.WithTimeout(ctx, 3*time.Second)
			throttled = p.append(try, sdk.AckQuorum, record) != nil
			cancel()
		}
	}
	healthy, err := s.probe(ctx, "uploads/healthy", nil)
	for err == nil && healthy.count <= budget/record {
		err = healthy.append(ctx, sdk.AckQuorum, record)
	}
	if err == nil {
		err = healthy.append(ctx, sdk.AckArchive, 0)
	}
	if err != nil {
		return fmt.Errorf("a healthy stream beside throttled ones: %w", err)
	}
	s.front.Disturb(front.Trouble{})
	for _, p := range probes {
		if err := p.append(ctx, sdk.AckArchive, 0); err != nil {
			return fmt.Errorf("after the store takes its uploads again: %w", err)
		}
	}
	return awaitHealthy(ctx, s.load.admin)
}

// omittedKeys makes listings leave out manifests, segments, packs and roots in turn, for longer than the grace of
// garbage collection. Brokers are killed meanwhile, because an unclean end makes them list.
func (s *Stage) omittedKeys(ctx context.Context) error {
	const grace = 5*time.Second + 2*2*time.Second // --sweep-grace, and two rounds of --sweep-interval
	defer s.front.Disturb(front.Trouble{})
	for _, folder := range []string{"manifests/", "streams/", "packs/", "roots/"} {
		began := time.Now()
		s.front.Disturb(front.Trouble{Omit: folder})
		if err := errors.Join(eachBroker((*Stage).kill)(s, ctx), cluster.Sleep(ctx, grace)); err != nil {
			return err
		}
		if len(front.Only(s.front.Between(began, time.Now()), "LIST", "")) == 0 {
			return fmt.Errorf("no broker listed the bucket while %s was omitted", folder)
		}
	}
	s.front.Disturb(front.Trouble{})
	return errors.Join(awaitHealthy(ctx, s.load.admin), s.varve(ctx, "fsck", "--from", s.objects))
}

// wrongClockAtStart starts each broker, and then all together, with a clock that is 30 days
// ahead. The records are seconds old and are kept for 7 days, so none may expire.
func (s *Stage) wrongClockAtStart(ctx context.Context) error {
	const day = 24 * time.Hour
	p, err := s.probe(ctx, "start-clock/kept", &sdk.StreamSettings{RetentionAge: durationpb.New(7 * day)})
	if err != nil {
		return err
	}
	var groups [][]*cluster.Broker
	for _, b := range s.Brokers {
		groups = append(groups, []*cluster.Broker{b})
	}
	for _, brokers := range append(groups, s.Brokers) {
		if err := p.append(ctx, sdk.AckArchive, 0); err != nil {
			return err
		}
		for _, b := range brokers {
			b.Kill()
			err = errors.Join(err, b.Jump(30*day))
		}
		for _, b := range brokers {
			b.Start()
		}
		if err := errors.Join(err, s.Serving(ctx)); err != nil {
			return err
		}
		// The append makes a broker lead the shard and apply its retention.
		err = errors.Join(p.append(ctx, sdk.AckArchive, 0), fault.ClockJump(30*day, brokers...).For(ctx, 2*s.beat))
		if err != nil {
			return err
		}
	}
	tail, err := p.client.CheckTail(ctx, sdk.Shard{Stream: p.log.Stream})
	if err == nil && tail.Start > 0 {
		err = fmt.Errorf("%d of %d fresh records have expired", tail.Start, tail.Next)
	}
	return err
}
