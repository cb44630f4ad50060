//go:build kafka && system

package kafka

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/varve-io/varve/infra/testkit/server"
)

// migration runs "varve migrate" between Apache Kafka and a cluster.
type migration struct {
	t        testing.TB
	old, new *side
	cluster  *cluster
}

func newMigration(t testing.TB, kafka *apacheKafka, c *cluster) *migration {
	return &migration{t: t, old: sideAt(t, kafka.address), new: sideAt(t, c.KafkaServers[:strings.Index(c.KafkaServers+",", ",")]), cluster: c}
}

func (m *migration) args(args ...string) []string {
	return slices.Concat([]string{"migrate"}, args, []string{"--from", m.old.bootstrap, "--server", m.cluster.Servers})
}

func (m *migration) command(args ...string) *exec.Cmd {
	return exec.CommandContext(bounded(m.t), varve, m.args(args...)...)
}

// follow starts a copy that runs until it is killed.
func (m *migration) follow() *server.Process {
	p, err := server.Start(m.t.Context(), server.Options{
		Binary: varve, Args: m.args("copy"), Log: logFile(m.t, "copy"), Ready: waitLimit, Serves: func(context.Context, string) bool { return true },
	})
	check(m.t, err)
	m.t.Cleanup(p.Kill)
	return p
}

type topicStatus struct {
	Topic, State, Problem string
	Records, Behind       int64
}

func (m *migration) status(flags ...string) (map[string]topicStatus, error) {
	out, err := m.command(append([]string{"status", "--json"}, flags...)...).Output()
	var status struct{ Topics []topicStatus }
	if json.Unmarshal(out, &status) != nil {
		return nil, fmt.Errorf("the status is %q: %w", out, err)
	}
	all := map[string]topicStatus{}
	for _, s := range status.Topics {
		all[s.Topic] = s
	}
	return all, nil
}

// awaitMore waits until the copy of a topic has grown.
func (m *migration) awaitMore(topic string) {
	before := int64(-1)
	eventually(m.t, func() error {
		status, err := m.status()
		if err != nil {
			return err
		}
		if before < 0 {
			before = status[topic].Records
		}
		return equal("the copy of "+topic+" has grown", status[topic].Records > before, true)
	})
}

// refusal returns what a command that must fail prints.
func (m *migration) refusal(args ...string) error {
	out, err := m.command(args...).CombinedOutput()
	if err == nil {
		m.t.Fatalf("varve migrate %v succeeds, want a refusal:\n%s", args, out)
	}
	return fmt.Errorf("%s", out)
}

// reader counts how often a consumer of "orders" gets each record.
type reader struct {
	t    *testing.T
	seen map[string]int
	next map[int32]kgo.Offset // It keeps these itself, as Flink does.
}

func newReader(t *testing.T, partitions int32) *reader {
	r := &reader{t: t, seen: map[string]int{}, next: map[int32]kgo.Offset{}}
	for p := range partitions {
		r.next[p] = kgo.NewOffset().AtStart()
	}
	return r
}

// read reads until the reader has got a number of records in all.
func (r *reader) read(cl *kgo.Client, total int) {
	for ctx := bounded(r.t); len(r.seen) < total; {
		fetches := cl.PollRecords(ctx, total-len(r.seen))
		check(r.t, fetches.Err())
		for record := range fetches.RecordsAll() {
			r.seen[fmt.Sprint(record.Partition, "@", record.Offset)]++
			r.next[record.Partition] = kgo.NewOffset().At(record.Offset + 1)
		}
	}
}

func (r *reader) readOnItsOwn(s *side, total int) {
	cl := s.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"orders": maps.Clone(r.next)}), kgo.ConsumeResetOffset(kgo.NoResetOffset()))
	defer cl.Close()
	r.read(cl, total)
}

// readInGroup commits, and stays a member until the client is closed.
func (r *reader) readInGroup(s *side, total int, options ...kgo.Opt) *kgo.Client {
	cl := s.client(append(options, kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())...)
	r.read(cl, total)
	check(r.t, cl.CommitUncommittedOffsets(bounded(r.t)))
	return cl
}

func (r *reader) requireEachOnce(what string, total int) {
	repeated := 0
	for _, n := range r.seen {
		repeated += n - 1
	}
	r.t.Logf("%s got %d records: %d repeated, %d skipped", what, len(r.seen), repeated, total-len(r.seen))
	check(r.t, equal("records that "+what+" has repeated and skipped", []int{repeated, total - len(r.seen)}, []int{0, 0}))
}

// wordCount runs the Streams application with an empty state directory, until the counts of all lines so far are right.
type wordCount struct {
	t    *testing.T
	want map[string]int
}

func (w *wordCount) write(s *side, lines ...string) {
	cl := s.client()
	for i, line := range lines {
		s.produce(cl, &kgo.Record{Topic: "text", Partition: int32(i % 2), Value: []byte(line)})
		for word := range strings.FieldsSeq(line) {
			w.want[word]++
		}
	}
}

func (w *wordCount) run(s *side) {
	app := startJava(w.t, "streams", func(context.Context) bool { return true }, "WordCount", s.bootstrap, w.t.TempDir(), "exactly_once_v2")
	cl := s.client(kgo.ConsumeTopics("counts"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer cl.Close()
	for got, ctx := map[string]int{}, bounded(w.t); !maps.Equal(got, w.want); {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			w.t.Fatalf("the counts are %v, want %v: %v", got, w.want, err)
		}
		for r := range fetches.RecordsAll() {
			got[string(r.Key)], _ = strconv.Atoi(string(r.Value)) // A wrong value fails the comparison.
		}
	}
	stopJava(w.t, app)
}

// TestMigration moves a real Apache Kafka under load. The command, a broker and the source are each killed on the way.
func TestMigration(t *testing.T) {
	t.Parallel()
	const partitions = 3
	kafka := newApacheKafka(t, "broker.session.timeout.ms=15000", "log.cleaner.backoff.ms=200", "group.consumer.heartbeat.interval.ms=5000",
		"log.flush.start.offset.checkpoint.interval.ms=200", "log.initial.task.delay.ms=0") // Otherwise the kill undoes the trim.
	c := startCluster(t, 3, nil)
	m := newMigration(t, kafka, c)
	m.old.fillHistory()
	m.old.create("orders", partitions, "retention.bytes=100000000000", "cleanup.policy=compact,delete", "delete.retention.ms=8000", "min.compaction.lag.ms=86400000")
	m.old.create("text", 2)
	m.old.create("counts", 2)
	stopLoad := m.old.load("orders", partitions)
	words := &wordCount{t: t, want: map[string]int{}}
	words.write(m.old, "the quick brown fox", "jumps over the lazy dog")
	words.run(m.old)
	words.write(m.old, "the dog sleeps") // The application has not read this line at the promotion.

	t.Logf("%s", output(t, m.command("check")))
	command := m.follow()
	m.awaitMore("orders")
	command.Kill()
	command = m.follow()
	c.Brokers[1].Kill()
	m.awaitMore("orders")
	check(t, c.Brokers[1].Up(t.Context()))
	kafka.process.Kill()
	kafka.start(t)
	m.awaitMore("orders")

	classic, incremental, alone := newReader(t, partitions), newReader(t, partitions), newReader(t, partitions)
	asClassic := []kgo.Opt{kgo.ConsumerGroup("Order Service")}
	asIncremental := []kgo.Opt{kgo.ConsumerGroup("billing"), kgo.ServerSideBalancer()}
	alone.readOnItsOwn(m.old, 77)
	classic.readInGroup(m.old, 333, asClassic...).Close()
	member := incremental.readInGroup(m.old, 111, asIncremental...)
	stopLoad()
	check(t, wantError("a promotion while a consumer runs", m.refusal("promote", "*", "--wait=0"), `group "billing" reads topic orders`))
	member.Close()
	check(t, wantError("a promotion of one topic of a group", m.refusal("promote", "text"), `group "word-count" also reads`))
	t.Logf("%s", output(t, m.command("promote", "*")))
	command.Kill()

	status, err := m.status("--deep")
	check(t, err)
	for _, s := range status {
		check(t, equal("the status of "+s.Topic, s, topicStatus{Topic: s.Topic, State: "promoted"}))
	}
	// Kafka Streams deletes from its repartition topic, and compacts its changelog.
	topics := slices.DeleteFunc(slices.Collect(maps.Keys(status)), func(topic string) bool { return strings.HasPrefix(topic, "word-count-") })
	want := m.old.dump(topics...)
	requireSame(t, "after the promotion", m.new.dump(topics...), want)

	check(t, c.Wipe())
	_, err = c.Restore(bounded(t))
	check(t, err)
	c.start(t)
	m.new = sideAt(t, m.new.bootstrap)
	requireSame(t, "after a restore", m.new.dump(topics...), want)

	total := 0
	for p := range partitions {
		total += len(want[fmt.Sprint("orders/", p)].Records)
	}
	alone.readOnItsOwn(m.new, total)
	classic.readInGroup(m.new, total, asClassic...).Close()
	incremental.readInGroup(m.new, total, asIncremental...).Close()
	alone.requireEachOnce("a consumer with its own offsets", total)
	classic.requireEachOnce("a classic group", total)
	incremental.requireEachOnce("a group with the consumer protocol", total)
	words.write(m.new, "a quick dog jumps over a fox")
	words.run(m.new)

	m.old.produce(m.old.client(), &kgo.Record{Topic: "empty"})
	check(t, wantError("the status after a late write", m.refusal("status"), "empty: the source has got 1 offset"))
}
