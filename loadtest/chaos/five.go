package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/cluster/fault"
)

const (
	// fivePrefix begins the name of a scenario that repeats another one on five brokers.
	fivePrefix = "five-"
	// fiveMembers is how many of five brokers are members of the catalog. They are the first ones.
	fiveMembers = 3
)

// onFive returns a scenario that runs on five brokers, whatever the flag -brokers says.
func onFive(name string, run func(*Stage, context.Context) error) Scenario {
	return Scenario{name: name, brokers: 3, run: run, layout: fiveBrokers}
}

// workload returns the name that selects a scenario's clients.
func (s Scenario) workload() string { return strings.TrimPrefix(s.name, fivePrefix) }

// pauseMembers pauses two members of the catalog briefly, one after the other. The brokers without a member
// must then still stop in order.
func (s *Stage) pauseMembers(ctx context.Context) error {
	const (
		rounds = 3
		pause  = 1500 * time.Millisecond
		// The first pause moves watches to other members, where each reads the revision every five seconds.
		// With this gap, the second pause is likely to meet that read.
		gap = 3900 * time.Millisecond
	)
	for range rounds {
		followers, err := s.catalogFollowers(ctx)
		if err != nil {
			return err
		}
		for _, member := range followers {
			if err := errors.Join(fault.Pause(member).For(ctx, pause), cluster.Sleep(ctx, gap)); err != nil {
				return err
			}
		}
		for i := fiveMembers; i < len(s.Brokers); i++ {
			if err := s.restart(ctx, s.Brokers[i]); err != nil {
				return fmt.Errorf("stopping %s, which has no catalog member: %w", cluster.Name(i), err)
			}
			if err := s.Serving(ctx); err != nil {
				return err
			}
		}
	}
	return s.rest(ctx)
}

// catalogFollowers returns the members of the catalog that do not lead it.
func (s *Stage) catalogFollowers(ctx context.Context) (followers []*cluster.Broker, _ error) {
	for i := range fiveMembers {
		leads, err := s.metric(ctx, i, "varve_catalog_is_leader")
		if err != nil {
			return nil, err
		}
		if leads == 0 {
			followers = append(followers, s.Brokers[i])
		}
	}
	return followers, nil
}
