package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// probe is a stream of one shard that a scenario writes itself. Its appends are part of
// the checked history.
type probe struct {
	log    check.Log
	client *sdk.Client
	notes  *cluster.Notes
	count  int
}

func newProbe(ctx context.Context, c *sdk.Client, notes *cluster.Notes, name string, settings *sdk.StreamSettings) (*probe, error) {
	made, err := c.CreateStream(ctx, namespace+"/"+name, sdk.CreateOptions{Shards: 1, Settings: settings})
	if err != nil {
		return nil, err
	}
	return &probe{log: check.Log{Stream: made.GetName(), Incarnation: made.GetIncarnation()}, client: c, notes: notes}, nil
}

// probe creates a stream that is read back together with the load's streams.
func (s *Stage) probe(ctx context.Context, name string, settings *sdk.StreamSettings) (*probe, error) {
	p, err := newProbe(ctx, s.load.admin, s.load.note(), name, settings)
	if err == nil {
		s.load.probes = append(s.load.probes, p.log.Stream)
	}
	return p, err
}

// value is the content of the probe's nth record, without its padding.
func (p *probe) value(n int) string { return fmt.Sprintf("%s record %d;", p.log.Stream, n) }

// append writes one record, padded by some bytes, and waits for it at most [cluster.Patience].
func (p *probe) append(ctx context.Context, ack sdk.Ack, padding int) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	value := p.value(p.count) + strings.Repeat("x", padding)
	p.count++
	i := p.notes.Ask(check.Append{Client: producers + deciders + 1, Value: value, Log: p.log})
	at, err := p.client.Append(ctx, p.log.Stream, []sdk.Record{{Value: []byte(value)}}, sdk.AppendOptions{Ack: ack, Idempotent: true})
	p.notes.Answer(i, p.log.Stream, at.Position, err)
	return err
}

// awaitHealth waits until the cluster's health meets a condition.
func awaitHealth(ctx context.Context, c *sdk.Client, want string, ok func(*sdk.ClusterHealth) bool) error {
	ctx, cancel := context.WithTimeout(ctx, 2*cluster.Patience)
	defer cancel()
	var last *sdk.ClusterHealth
	for {
		h, err := c.ClusterHealth(ctx)
		if err == nil {
			if last = h; ok(h) {
				return nil
			}
		}
		if err := cluster.Sleep(ctx, 200*time.Millisecond); err != nil {
			return fmt.Errorf("the cluster's health is {%v}, want %s: %w", last, want, err)
		}
	}
}

// awaitHealthy waits until no shard has a problem.
func awaitHealthy(ctx context.Context, c *sdk.Client) error {
	return awaitHealth(ctx, c, "no unhealthy shard", func(h *sdk.ClusterHealth) bool { return len(h.GetShards()) == 0 })
}
