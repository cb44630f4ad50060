package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/peers/internal/ordinary"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

const (
	smallRate     = 1000 // records a second
	sustainedRate = 5000 // records a second

	eventRecords   = 1_500_000
	catchUpRecords = 256 << 10
	catchUpPasses  = 4

	// A replay reads a short topic several times, so that it lasts long enough to be measured.
	replayRecords    = 3_000_000
	mostReplayPasses = 10
)

// ordinaryRun is one topic on a running system, and the ordinary trials that can use it.
type ordinaryRun struct {
	options
	system driver.System
	settle time.Duration // the wait between the creation of the topic and its first record
	say    func(format string, args ...any)

	topic  *ordinary.Topic // nil until it is created
	delays ordinary.Delays // of the measured single records
}

// close ends the clients and the use of the system.
func (o *ordinaryRun) close() error {
	if o.topic != nil {
		o.topic.Close()
	}
	return o.system.Close()
}

// measure creates the topic and runs a trial that writes to it. It gives figures only if exactly
// the acknowledged records were read.
func (o *ordinaryRun) measure(ctx context.Context, t trial) (f figures, err error) {
	partitions := partitionCount
	if t == ordinarySmall || t == ordinarySustained {
		partitions = ordinary.ServicePartitions
	}
	if o.topic, err = ordinary.Create(ctx, endpointOf(o.system), partitions); err != nil {
		return nil, err
	}
	if err := cluster.Sleep(ctx, o.settle); err != nil {
		return nil, err
	}
	switch t {
	case ordinarySmall:
		f, err = o.small(ctx)
	case ordinarySustained:
		f, err = o.sustained(ctx)
	case ordinaryEvents:
		f, err = o.events(ctx)
	case ordinaryCatchUp:
		f, err = o.catchUp(ctx)
	default:
		err = errors.New("the trial writes no records")
	}
	if err != nil {
		return nil, err
	}
	if err := o.topic.CheckEnds(ctx); err != nil {
		return nil, err
	}
	records, _ := o.topic.Acknowledged()
	o.say("%d acknowledged and verified", records)
	return f, nil
}

// small sends single records, and then replays them. Unlike those of ordinaryReplay, they are few enough to fit into a cache.
func (o *ordinaryRun) small(ctx context.Context) (figures, error) {
	services, err := ordinary.NewServices(o.topic)
	if err != nil {
		return nil, err
	}
	defer services.Close()
	f, err := o.singleRecords(ctx, services, smallRate, o.duration/2, 2*o.duration)
	if err != nil {
		return nil, err
	}
	// Without more records, a replay would mostly measure how a new reader connects.
	if _, err := services.Run(ctx, sustainedRate, 7*o.duration/10); err != nil {
		return nil, err
	}
	replayed, err := o.read(ctx, mostReplayPasses)
	if err != nil {
		return nil, fmt.Errorf("replay: %w", err)
	}
	f[readRate] = replayed[readRate]
	f[replayCPU] = replayed[recordCPU]
	return f, nil
}

func (o *ordinaryRun) sustained(ctx context.Context) (figures, error) {
	services, err := ordinary.NewServices(o.topic)
	if err != nil {
		return nil, err
	}
	defer services.Close()
	return o.singleRecords(ctx, services, sustainedRate, 0, o.sustain)
}

func (o *ordinaryRun) singleRecords(ctx context.Context, services *ordinary.Services, rate int, warmup, duration time.Duration) (figures, error) {
	if warmup > 0 {
		if _, err := services.Run(ctx, rate, warmup); err != nil {
			return nil, fmt.Errorf("warm up: %w", err)
		}
	}
	o.say("sending %d records a second for %v", rate, duration)
	recordsBefore, bytesBefore := o.topic.Acknowledged()
	diskBefore := o.countDisk(ctx)
	spent, err := o.timed(func() (err error) {
		o.delays, err = services.Run(ctx, rate, duration)
		return err
	})
	if err != nil {
		return nil, err
	}
	diskAfter := o.countDisk(ctx)
	records, bytes := o.topic.Acknowledged()
	f := diskAfter.since(diskBefore, bytes-bytesBefore, spent.seconds)
	f[recordCPU] = spent.cpu / float64(records-recordsBefore)
	f[readP50] = o.delays.Percentile(50).Seconds()
	f[readP99] = o.delays.Percentile(99).Seconds()
	return f, nil
}

// events sends the records twice, and measures the second time.
func (o *ordinaryRun) events(ctx context.Context) (figures, error) {
	events, err := ordinary.NewEvents(o.topic)
	if err != nil {
		return nil, err
	}
	defer events.Close()
	records := max(1, int(o.scale*eventRecords))
	if err := events.Send(ctx, records); err != nil {
		return nil, fmt.Errorf("warm up: %w", err)
	}
	spent, err := o.timed(func() error { return events.Send(ctx, records) })
	if err != nil {
		return nil, err
	}
	if err := o.topic.Replay(ctx); err != nil {
		return nil, err
	}
	return figures{appendRate: float64(records) / spent.seconds, recordCPU: spent.cpu / float64(records)}, nil
}

// catchUp reads the records once before it measures, so that the work that the writes have left
// to the brokers does not count as reading.
func (o *ordinaryRun) catchUp(ctx context.Context) (figures, error) {
	if err := o.topic.Fill(ctx, max(1, int(o.scale*catchUpRecords))); err != nil {
		return nil, err
	}
	if err := o.topic.Replay(ctx); err != nil {
		return nil, fmt.Errorf("warm up: %w", err)
	}
	return o.read(ctx, catchUpPasses)
}

// replay measures reading the records that an earlier trial has written.
func (o *ordinaryRun) replay(ctx context.Context) (figures, error) {
	records, _ := o.topic.Acknowledged()
	return o.read(ctx, min(max(1, replayRecords/records), mostReplayPasses))
}

// read measures several reads of the whole topic, each with a new client.
func (o *ordinaryRun) read(ctx context.Context, passes int) (figures, error) {
	spent, err := o.timed(func() error {
		for range passes {
			if err := o.topic.Replay(ctx); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	records, bytes := o.topic.Acknowledged()
	read, gibibytes := float64(passes*records), float64(passes*bytes)/(1<<30)
	return figures{readRate: read / spent.seconds, recordCPU: spent.cpu / read, processor: spent.cpu / gibibytes}, nil
}
