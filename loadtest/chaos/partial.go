package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

const (
	// serviceLimit is the time within which clients must be served again, whatever is wrong with one broker.
	serviceLimit = 30 * time.Second
	// returnLimit allows for the minute in which a healed broker stays demoted.
	returnLimit = 3 * time.Minute
)

// A partialFault leaves one broker half working.
type partialFault struct {
	part  string // The word by which status must name what has failed.
	begin func(s *Stage, victim int) (heal func() error, err error)
}

func (f partialFault) scenario(name string, l layout) Scenario {
	return Scenario{name: name, brokers: 3, run: f.run, layout: l, pauseLimit: serviceLimit}
}

// run lets the fault last for longer than the service may pause, and then waits for the broker's return.
func (f partialFault) run(s *Stage, ctx context.Context) error {
	victim, err := s.findVictim(ctx)
	if err != nil {
		return err
	}
	pid := s.Brokers[victim].PID()
	heal, err := f.begin(s, victim)
	if err != nil {
		return err
	}
	err = f.endure(ctx, s, victim)
	if err := errors.Join(err, heal()); err != nil {
		return fmt.Errorf("with the fault on %s: %w", cluster.Name(victim), err)
	}
	healed := time.Now()
	if err := eventually(ctx, returnLimit, s.allFit); err != nil {
		return fmt.Errorf("%s did not return: %w", cluster.Name(victim), err)
	}
	fmt.Printf("  %s was fit %.0f s after the fault\n", cluster.Name(victim), time.Since(healed).Seconds())
	if s.Brokers[victim].PID() != pid {
		return fmt.Errorf("%s exited and had to be restarted", cluster.Name(victim))
	}
	return eventually(ctx, serviceLimit, func(ctx context.Context) error { return serves(ctx, s.address(victim)) })
}

// endure checks what must hold during the fault.
func (f partialFault) endure(ctx context.Context, s *Stage, victim int) error {
	began := time.Now()
	served := func(ctx context.Context) error { return serves(ctx, s.Servers) }
	if err := eventually(ctx, serviceLimit, served); err != nil {
		return fmt.Errorf("no service within %v: %w", serviceLimit, err)
	}
	fmt.Printf("  a new stream was created, written and archived %.1f s after the fault began\n", time.Since(began).Seconds())
	if err := cluster.Sleep(ctx, serviceLimit-time.Since(began)); err != nil {
		return err
	}
	named := func(ctx context.Context) error { return s.statusNames(ctx, victim, f.part) }
	return errors.Join(eventually(ctx, attemptLimit, served), eventually(ctx, attemptLimit, named), eventually(ctx, attemptLimit, s.fitBrokerLeadsCatalog))
}

// serves creates a stream with shards for every broker, archives a record in each, and reads them back.
func serves(ctx context.Context, servers string) error {
	const shards = 6
	c, err := cluster.Dial(servers)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	name := fmt.Sprintf("%s/served/%d", namespace, time.Now().UnixNano())
	if _, err := c.CreateStream(ctx, name, sdk.CreateOptions{Shards: shards}); err != nil {
		return fmt.Errorf("creating a stream: %w", err)
	}
	results := make(chan error, shards)
	for shard := range uint32(shards) {
		go func() {
			_, err := c.Append(ctx, name, []sdk.Record{{Value: []byte(name)}}, sdk.AppendOptions{Shard: &shard, Ack: sdk.AckArchive, Idempotent: true})
			results <- err
		}()
	}
	for range shards {
		err = errors.Join(err, <-results)
	}
	if err != nil {
		return fmt.Errorf("appending to %s: %w", name, err)
	}
	records := 0
	for _, err := range c.Read(ctx, name, sdk.FromStart()) {
		if err != nil {
			return fmt.Errorf("reading %s: %w", name, err)
		}
		records++
	}
	if records != shards {
		return fmt.Errorf("%s has %d records, want %d", name, records, shards)
	}
	return nil
}

func (s *Stage) statusNames(ctx context.Context, victim int, part string) error {
	h, err := s.load.admin.ClusterHealth(ctx)
	if err != nil {
		return fmt.Errorf("status: %w", err)
	}
	i := slices.IndexFunc(h.GetProblems(), func(p string) bool {
		words := strings.FieldsFunc(p, func(r rune) bool { return strings.ContainsRune(" ,:;", r) })
		// A broker that cannot reach the catalog's leader has lost the catalog, and is demoted for that.
		for _, end := range s.cutEnds {
			if slices.Contains(words, end) && slices.Contains(words, "demoted") && slices.Contains(words, "catalog") {
				return true
			}
		}
		return slices.Contains(words, cluster.Name(victim)) && slices.Contains(words, part)
	})
	if i < 0 {
		return fmt.Errorf("status reports %q, want a problem with the %s of %s", h.GetProblems(), part, cluster.Name(victim))
	}
	fmt.Println("  status:", h.GetProblems()[i])
	return nil
}

func (s *Stage) fitBrokerLeadsCatalog(ctx context.Context) error {
	leader, err := s.catalogLeader(ctx)
	if err != nil {
		return err
	}
	if err := s.wantZero(ctx, leader, demotedMetric); err != nil {
		return fmt.Errorf("the leader of the catalog: %w", err)
	}
	return nil
}

func (s *Stage) allFit(ctx context.Context) error {
	h, err := s.load.admin.ClusterHealth(ctx)
	if err != nil {
		return err
	}
	if len(h.GetShards()) > 0 {
		return fmt.Errorf("%d shards are unhealthy: %q", len(h.GetShards()), h.GetProblems())
	}
	for i := range s.Brokers {
		err = errors.Join(err, s.wantZero(ctx, i, demotedMetric))
	}
	return err
}

// attemptLimit is the time for one attempt of [eventually].
const attemptLimit = 10 * time.Second

// eventually repeats a check until it passes. After the limit it returns the last error of an attempt that was not cut short.
func eventually(ctx context.Context, limit time.Duration, check func(context.Context) error) (last error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		attempt, cancel := context.WithTimeout(ctx, attemptLimit)
		err := check(attempt)
		cancel()
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if cluster.Sleep(ctx, 500*time.Millisecond) != nil {
			return last
		}
	}
}
