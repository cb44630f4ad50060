//go:build soak && system

package peers_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/peers/internal/apache"
	"github.com/varve-io/varve/loadtest/peers/nats"
	"github.com/varve-io/varve/loadtest/runner"
	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/workload"
)

type starter func(context.Context, peers.Options) (driver.System, error)

func startNATS(p nats.Publishing) starter {
	return func(ctx context.Context, o peers.Options) (driver.System, error) { return nats.Start(ctx, o, p) }
}

func startKafka(ctx context.Context, o peers.Options) (driver.System, error) {
	return apache.Start(ctx, o)
}

func TestConformance(t *testing.T) {
	for _, c := range []struct {
		name  string
		start starter
		nodes int
		fsync bool
	}{
		{"nats-async", startNATS(nats.Async), 1, true},
		{"nats-async", startNATS(nats.Async), 3, false},
		{"nats-atomic", startNATS(nats.Atomic), 3, true},
		{"nats-fast", startNATS(nats.Fast), 1, false},
		{"kafka", startKafka, 1, true},
	} {
		t.Run(fmt.Sprintf("%s-%d", c.name, c.nodes), func(t *testing.T) {
			dir := t.TempDir()
			system, err := c.start(t.Context(), peers.Options{Dir: dir, Nodes: c.nodes, Fsync: c.fsync})
			must(t, err)
			defer leavesNothing(t, system, dir)
			if d := system.Describe(); d.Name == "" || d.Version == "" || len(d.Settings) == 0 {
				t.Errorf("described as %+v", d)
			}
			keepsRecords(t, system)
			needsAQuorum(t, system, c.nodes)
		})
	}
}

// keepsRecords has the runner create, delete, append, follow, scan and verify.
func keepsRecords(t *testing.T, system driver.System) {
	const records, consumers = 3000, 2
	r, err := runner.Run(t.Context(), system, workload.Workload{Name: "conformance", Connections: 2, Loads: []workload.Load{{
		Streams: 2, Producers: 2, Consumers: consumers, Scanners: 1, Records: records, InFlight: 600,
		Size: workload.Size{Min: 100, Max: 64 << 10, Distribution: "log-uniform"}, Preload: 64 << 10,
	}}}, runner.Options{})
	must(t, err)
	if l := r.Loads[0]; !r.Verdict.OK() || r.Verdict.Unknown > 0 || l.Appended.Records != records || l.Consumed.Records != consumers*records {
		t.Errorf("%d appended, %d consumed, verdict %+v", l.Appended.Records, l.Consumed.Records, r.Verdict)
	}
}

// needsAQuorum stops all nodes but one, each in turn, so that once the leader is left alone.
// A record must not be acknowledged until they go on. A single node is stopped itself.
func needsAQuorum(t *testing.T, system driver.System, nodes int) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	client, err := system.Connect(ctx)
	must(t, err)
	defer client.Close()
	stream := driver.Stream{Name: "quorum", Shards: 1}
	must(t, client.Create(ctx, stream))
	must(t, client.Read(ctx, stream, false, func(driver.Position, []byte) { t.Error("a new stream has a record") }))
	answers := make(chan driver.Answer, nodes)
	producer, err := client.Producer(ctx, stream, driver.ProducerOptions{InFlight: 1, Answer: func(_ uint64, a driver.Answer) { answers <- a }})
	must(t, err)
	defer producer.Close()
	for alone := range nodes {
		others := system.Processes()[:nodes]
		if nodes > 1 {
			others = slices.Delete(others, alone, alone+1)
		}
		resume := pause(t, others)
		var sending sync.WaitGroup // Send may wait for the server
		sending.Go(func() { producer.Send(ctx, uint64(alone), []driver.Record{{Value: []byte("record")}}) })
		time.Sleep(100 * time.Millisecond)
		if len(answers) > 0 {
			t.Errorf("an answer while %v were stopped", others)
		}
		resume()
		sending.Wait()
		select {
		case a := <-answers:
			must(t, a.Err)
		case <-ctx.Done():
			t.Fatal("no answer, though all nodes run")
		}
	}
}

// pause returns when every thread of the processes, which are our children, has stopped.
func pause(t *testing.T, processes []driver.Process) (resume func()) {
	for _, p := range processes {
		must(t, syscall.Kill(p.PID, syscall.SIGSTOP))
		_, err := syscall.Wait4(p.PID, nil, syscall.WUNTRACED, nil)
		must(t, err)
	}
	return func() {
		for _, p := range processes {
			must(t, syscall.Kill(p.PID, syscall.SIGCONT))
		}
	}
}

func leavesNothing(t *testing.T, system driver.System, dir string) {
	processes := system.Processes()
	must(t, system.Close())
	for _, p := range processes {
		if syscall.Kill(p.PID, 0) == nil {
			t.Errorf("%s still runs", p.Name)
		}
	}
	if _, err := os.Stat(dir); err == nil {
		t.Errorf("%s is still there", dir)
	}
}

func TestWhatAPeerLacksIsRefused(t *testing.T) {
	for what, err := range map[string]error{
		"shards":      peers.Supported(driver.Stream{Shards: 2}, driver.ProducerOptions{}),
		"ack":         peers.Supported(driver.Stream{}, driver.ProducerOptions{Ack: "archive"}),
		"compression": peers.Supported(driver.Stream{}, driver.ProducerOptions{Compression: "zstd"}),
		"linger":      peers.Supported(driver.Stream{}, driver.ProducerOptions{Linger: time.Second}),
	} {
		if !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestAFailedBatchIsUnknown(t *testing.T) {
	answers := make(chan driver.Answer, 2)
	o := driver.ProducerOptions{InFlight: 2, Answer: func(_ uint64, a driver.Answer) { answers <- a }}
	p := peers.NewBatcher(o, 2, func(context.Context, [][]byte, []uint64) error { return os.ErrDeadlineExceeded })
	defer p.Close()
	p.Send(t.Context(), 0, make([]driver.Record, 2))
	for range 2 {
		if a := <-answers; a.Outcome != driver.Unknown || a.Err == nil {
			t.Errorf("answered %+v", a)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
