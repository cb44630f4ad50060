package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/peers/internal/apache"
	"github.com/varve-io/varve/loadtest/peers/internal/franz"
	"github.com/varve-io/varve/loadtest/runner"
	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/local"
)

// varveThroughKafka is a Varve cluster whose clients use the Kafka protocol.
type varveThroughKafka struct {
	driver.System
	franz.Endpoint
	meter driver.Meter
}

func (v varveThroughKafka) Connect(context.Context) (driver.Client, error) {
	return v.ConnectWith(nil)
}

func (v varveThroughKafka) Describe() driver.Description {
	d := v.System.Describe()
	d.Settings["client"] = franz.Version()
	return d
}

// againstKafka hides a cluster's metrics from the runner, which does not scrape Kafka either.
func againstKafka(s *local.System) driver.System {
	if s.Cluster.KafkaServers == "" {
		return struct{ driver.System }{s}
	}
	endpoint := franz.Endpoint{Brokers: strings.Split(s.Cluster.KafkaServers, ","), TLS: s.TLS}
	return varveThroughKafka{System: s, Endpoint: endpoint, meter: s}
}

// brokersOf returns the Kafka ports of a system, or nil if its clients use another protocol.
func brokersOf(system driver.System) franz.Brokers { return endpointOf(system).Brokers }

// endpointOf returns how Kafka clients reach a system. It is empty if its clients use another protocol.
func endpointOf(system driver.System) franz.Endpoint {
	switch s := system.(type) {
	case *apache.System:
		return s.Endpoint
	case warmKafka:
		return s.Endpoint
	case varveThroughKafka:
		return s.Endpoint
	}
	return franz.Endpoint{}
}

// firstAck returns the time from the launch of new servers until a new topic has acknowledged a record.
func firstAck(ctx context.Context, system driver.System, launched time.Time) (figures, error) {
	if kafka, ok := system.(*apache.System); ok {
		launched = kafka.Launched
	}
	client, err := system.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = client.Close() }()
	stream := driver.Stream{Name: "first", Shards: partitionCount}
	err = createWritten(ctx, client, stream)
	return figures{downtime: time.Since(launched).Seconds()}, err
}

// killLeader makes a run kill the leader of a partition, a tenth of the way into its measured part.
// The broker stays down.
func (r *race) killLeader(ctx context.Context, o *runner.Options, system driver.System, partition int) {
	progress, started, killed := o.Progress, false, make(chan error, 1)
	kill := func() error {
		node, err := brokersOf(system).Leader(ctx, partition)
		if err == nil {
			err = cluster.Sleep(ctx, r.duration/10)
		}
		if err != nil {
			return fmt.Errorf("kill the leader: %w", err)
		}
		return system.Kill(node)
	}
	o.Progress = func(s runner.Status) {
		progress(s)
		if s.Phase == "measuring" && !started {
			started = true
			go func() { killed <- kill() }()
		}
	}
	o.BeforeVerify = func(context.Context, []driver.Stream) error {
		select {
		case err := <-killed:
			return err
		default:
			return errors.New("the load ended before the leader was killed")
		}
	}
}

// allWritten returns an error unless every partition has a record.
func allWritten(ctx context.Context, brokers franz.Brokers, topics []driver.Stream) error {
	for _, topic := range topics {
		ends, err := brokers.Ends(ctx, topic)
		if err != nil {
			return err
		}
		if empty := slices.Index(ends, 0); empty >= 0 {
			return fmt.Errorf("partition %d of %s got no record", empty, topic.Name)
		}
	}
	return nil
}

// javaRate measures with Kafka's own load generator, and checks the number of stored records.
func (r *race) javaRate(ctx context.Context, system driver.System) (figures, error) {
	client, err := system.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = client.Close() }()
	topic, records := driver.Stream{Name: "java", Shards: partitionCount}, max(1000, int(15_000*r.duration.Seconds()))
	if err := client.Create(ctx, topic); err != nil {
		return nil, err
	}
	rate, err := apache.ProducerPerformance(ctx, brokersOf(system), topic.Name, records, 1<<10)
	if err != nil {
		return nil, err
	}
	ends, err := brokersOf(system).Ends(ctx, topic)
	stored := 0
	for _, end := range ends {
		stored += int(end)
	}
	if err == nil && stored != 2*records {
		err = fmt.Errorf("the topic has %d records, want %d", stored, 2*records)
	}
	return figures{appendRate: rate}, err
}
