//go:build web && system

package web

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/sdk"
)

const (
	taskValueSize = 100
	taskCallers   = 64 // The concurrent callers of a table.
	taskHandlers  = 8  // The concurrent handlers of a queue.
	// taskLimit ends the tasks that make a call or run a handler for each record.
	taskLimit = 5 * time.Second
)

var taskValue = []byte(`"` + strings.Repeat("x", taskValueSize-2) + `"`)

// A task is the use of one feature by a new client.
type task struct {
	feature string
	broker  *broker // It does not lead the stream, and is the only one that the client is given.
	stream  string  // The full name.
	group   string  // A name that no other task has.
	count   int
}

// A timing is how many records a task has handled, and in what time.
type timing struct {
	records int
	took    time.Duration
}

// A taskRunner runs tasks through one interface.
type taskRunner struct {
	name     string
	features string
	run      func(*testing.B, task) timing
}

// BenchmarkInterfaces times each feature through each interface that has it, on three brokers. It reports the
// time for one record, and the rate for 100,000. Both include the client's connection, and the start of the
// process only for the command line.
func BenchmarkInterfaces(b *testing.B) {
	sdks := installSDKs(b)
	c := startCluster(b, clusterOptions{size: 3, kafka: true, flags: []string{"--auto-create", "--push-allow=127.0.0.1"}})
	streams := &taskStreams{cluster: c, client: c.client(b), filled: map[string]bool{}}
	const common = "append read follow backwards group queue put get list watch"
	for _, runner := range []taskRunner{
		{"Go", common + " transaction feed push", timed(runGoTask)},
		{"Python", common, sdks.runPythonTask},
		{"TypeScript", common, sdks.runTypeScriptTask},
		{"CLI", common, timed(runCommandTask)},
		{"HTTP", "append read follow", timed(runHTTPTask)},
		{"Kafka", "append read group transaction", timed(runKafkaTask)},
	} {
		for feature := range strings.FieldsSeq(runner.features) {
			b.Run(feature+"/"+runner.name, func(b *testing.B) {
				for b.Loop() {
					streams.measure(b, runner, feature, 1) // The cluster creates its internal streams on first use.
					one := streams.measure(b, runner, feature, 1)
					many := streams.measure(b, runner, feature, pairs.Size(100_000, 100))
					b.ReportMetric(one.took.Seconds()*1000, "ms-for-one")
					b.ReportMetric(float64(many.records)/many.took.Seconds(), "records/s")
				}
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

// timed adapts a function that returns the number of records that it has handled.
func timed(run func(context.Context, task) (int, error)) func(*testing.B, task) timing {
	return func(b *testing.B, t task) timing {
		ctx, cancel := context.WithTimeout(b.Context(), scriptLimit)
		defer cancel()
		began := time.Now()
		records, err := run(ctx, t)
		check(b, err)
		return timing{records, time.Since(began)}
	}
}

// taskStreams prepares the streams of tasks. Tasks that only read share theirs.
type taskStreams struct {
	cluster *cluster
	client  *sdk.Client
	filled  map[string]bool
	tasks   int
}

// measure runs a task, and checks the number of records that it has handled.
func (s *taskStreams) measure(b *testing.B, runner taskRunner, feature string, count int) timing {
	s.tasks++
	t := task{feature: feature, group: fmt.Sprint("task-", s.tasks), count: count}
	writes := false
	switch feature {
	case "append", "transaction", "feed":
		t.stream, writes = s.stream(b, t.group, 1), true
	case "put":
		t.stream, writes = s.table(b, t.group, 1), true
	case "get", "list", "watch":
		t.stream = s.table(b, fmt.Sprint("table-", count), count)
	default:
		t.stream = s.stream(b, fmt.Sprint("stream-", count), count)
	}
	t.broker = s.follower(b, t.stream)

	result := runner.run(b, t)
	stoppedByLimit := result.records > 0 && result.records < count && result.took >= taskLimit
	if result.records != count && !stoppedByLimit {
		b.Fatalf("the task handled %d records in %v, want %d", result.records, result.took, count)
	}
	if writes {
		stored, err := countAll(s.client.Read(b.Context(), t.stream, sdk.Follow(), sdk.Limit(uint64(1+result.records))))
		check(b, err)
		if stored != 1+result.records {
			b.Fatalf("%s has %d records, want %d", t.stream, stored, 1+result.records)
		}
	}
	return result
}

// stream returns the full name of a stream that has so many records.
func (s *taskStreams) stream(b *testing.B, name string, records int) string {
	name = "default/" + name
	if s.filled[name] {
		return name
	}
	_, err := s.client.CreateStream(b.Context(), name, sdk.CreateOptions{ContentType: "application/json"})
	check(b, err)
	check(b, produceValues(b.Context(), s.client, name, records))
	s.filled[name] = true
	return name
}

// table returns the full name of a table that has so many keys.
func (s *taskStreams) table(b *testing.B, name string, keys int) string {
	name = "default/" + name
	if s.filled[name] {
		return name
	}
	table, err := s.client.CreateTable(b.Context(), name)
	check(b, err)
	_, err = callConcurrently(keys, scriptLimit, func(key string) error {
		_, err := table.Put(b.Context(), key, taskValue)
		return err
	})
	check(b, err)
	s.filled[name] = true
	return name
}

// follower returns a broker that does not lead a stream.
func (s *taskStreams) follower(b *testing.B, stream string) *broker {
	shard, err := s.client.DescribeShard(b.Context(), sdk.Shard{Stream: stream})
	check(b, err)
	if first := s.cluster.brokers[0]; first.Name != shard.GetLeader().GetBroker() {
		return first
	}
	return s.cluster.brokers[1]
}

// callConcurrently calls a function for the keys from 0 up to count, or until the limit, and returns the number of calls.
func callConcurrently(count int, limit time.Duration, call func(key string) error) (int, error) {
	var next atomic.Int64
	var callers errgroup.Group
	began := time.Now()
	for range taskCallers {
		callers.Go(func() error {
			for time.Since(began) < limit {
				key := int(next.Add(1)) - 1
				if key >= count {
					return nil
				}
				if err := call(fmt.Sprint(key)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	err := callers.Wait()
	return min(count, int(next.Load())), err
}
