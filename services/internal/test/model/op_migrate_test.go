package model

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/sdk/batch"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/cli/migrate"
	"github.com/varve-io/varve/services/internal/cli/migrate/source"
	"github.com/varve-io/varve/services/internal/test/kafkasim"
)

// move is the copy of one topic from a simulated Kafka. The model holds its stream only from the promotion on.
type move struct {
	*run
	kafka *kafkasim.Cluster
	name  string
	topic string
}

// moveTopic copies a topic through faults, kills of the command and restores, and promotes it. The command sends
// v1.BeginCopyRequest, v1.AppendCopyRequest and v1.PromoteCopyRequest.
func (r *run) moveTopic() {
	name := r.freeName()
	if namespaceOf(name+"/") != "default" || r.full("default") {
		return
	}
	r.ensureNamespace("default")
	m := &move{run: r, kafka: kafkasim.New(), name: name, topic: strings.TrimPrefix(name, "default/")}
	r.say("copy %s from Kafka", name)
	m.createTopic()
	for range r.between(1, 4) {
		m.changeSource()
		m.copySome()
		m.interfere()
	}
	if r.oneIn(8) {
		m.truncateSource()
		return
	}
	m.promote()
}

// createTopic begins with a history that compaction may have thinned out.
func (m *move) createTopic() {
	m.kafka.CreateTopic(m.topic, oneOf(m.run, 1, 2, 3), "cleanup.policy", "compact")
	m.changeSource()
	if m.oneIn(2) {
		m.kafka.Compact(m.topic)
	}
	m.kafka.Configure(m.topic, "cleanup.policy", "delete")
}

func (m *move) changeSource() {
	for range m.between(0, 12) {
		partition, producer := m.random.IntN(m.kafka.Partitions(m.topic)), oneOf[int64](m.run, 1, 2)
		start, end := m.kafka.Offsets(m.topic, partition)
		switch m.random.IntN(12) {
		case 0:
			m.kafka.Trim(m.topic, partition, int64(m.between(uint64(start), uint64(end))))
		case 1:
			m.kafka.Elect(m.topic, partition, end)
		case 2, 3:
			m.kafka.EndTransaction(m.topic, producer, m.oneIn(2))
		case 4:
			if m.oneIn(3) {
				m.kafka.AddPartitions(m.topic, 1)
			}
		default:
			m.produce(partition, oneOf(m.run, 0, 0, producer))
		}
	}
}

func (m *move) produce(partition int, transaction int64) {
	b := kafkasim.Batch{Transaction: transaction} // Without compression, the values can be found in the bucket.
	for range m.between(1, 4) {
		w := m.newWrite(uint32(partition), viaConnect, 1)
		w.key = []byte(oneOf(m.run, "k1", "k2", m.unique("once-")))
		m.writes[w.values[0]] = w
		b.Records = append(b.Records, batch.Record{Key: w.key, Value: []byte(w.values[0]), Time: time.Now().UnixMilli()})
	}
	m.kafka.Produce(m.topic, partition, b)
}

// command runs do with a new mover, as a new process has one. The context ends after a limit, which kills the command.
func (m *move) command(limit time.Duration, segmentBytes int, do func(context.Context, *migrate.Mover)) {
	client := m.dialSDK("")
	defer func() { _ = client.Close() }()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	named := migrate.Selection{Include: []string{m.topic}} // An earlier stream may have had the name.
	do(ctx, migrate.New(migrate.Options{Source: m.kafka, Target: client, Namespace: "default", Topics: named, SegmentBytes: segmentBytes}))
}

// copySome lets one or two commands copy at once. Each may be killed.
func (m *move) copySome() {
	var commands sync.WaitGroup
	for range oneOf(m.run, 1, 1, 2) {
		limit, segmentBytes := oneOf(m.run, 100*time.Millisecond, 400*time.Millisecond, patience), oneOf(m.run, 100, 400, 1<<20)
		commands.Go(func() {
			m.command(limit, segmentBytes, func(ctx context.Context, mover *migrate.Mover) {
				_, _, _ = mover.Round(ctx, true) // The promotion shows whether the rounds have done harm.
			})
		})
	}
	commands.Wait()
	m.say("copy a part of %s", m.name)
}

// catchUp returns the status after a round without a temporary failure.
func (m *move) catchUp() (status migrate.TopicStatus) {
	within(patience, func() {
		m.command(patience, 400, func(ctx context.Context, mover *migrate.Mover) {
			topics, more, err := mover.Round(ctx, true)
			if err != nil || more || topics[0].Problem != "" && topics[0].State != migrate.Stopped {
				notYet("the copy of %s does not catch up: %+v (error %v)", m.name, topics, err)
			}
			status = topics[0]
		})
	})
	m.called["v1.BeginCopyRequest"], m.called["v1.AppendCopyRequest"] = true, true
	return status
}

// interfere does what must not harm an unfinished copy, or removes it.
func (m *move) interfere() {
	switch choice := m.random.IntN(10); {
	case choice == 0:
		m.hurtBroker()
	case choice == 1:
		m.outage()
	case choice == 2:
		m.catchUp()
		m.checkClosed()
	case m.realTime:
	case choice == 3:
		m.restartAll()
	case choice == 4:
		m.catchUp()
		m.snapshot()
		m.restore(restoration{})
		m.rewound = true
		m.say("check that the restore has discarded %s", m.name)
		absent := []v1.Reason{v1.Reason_REASON_NOT_FOUND, v1.Reason_REASON_STREAM_DELETED} // An earlier stream may have had the name.
		if _, reason := try[v1.GetStreamResponse](m.run, &v1.GetStreamRequest{Stream: m.name}, absent...); reason == accepted {
			fail("the restore has kept the unfinished copy %s", m.name)
		}
		m.called[discardedCopy] = true
	case choice == 5:
		m.catchUp()
		m.deleteCopy()
	}
}

// checkClosed checks that a client which comes early is told to try again.
func (m *move) checkClosed() {
	unavailable := []v1.Reason{v1.Reason_REASON_UNAVAILABLE, v1.Reason_REASON_NO_QUORUM}
	if _, reason := try[v1.AppendResponse](m.run, &v1.AppendRequest{Stream: m.name, Shard: new(uint32), Records: []*v1.Record{{}}}, unavailable...); reason == accepted {
		fail("%s takes an append before its promotion", m.name)
	}
	if _, reason := try[v1.GetProgressResponse](m.run, &v1.GetProgressRequest{Group: "default/early", Stream: m.name}, unavailable...); reason == accepted {
		fail("%s reports positions before its promotion", m.name)
	}
}

func (m *move) deleteCopy() {
	s := newStream(m.name, 1)
	m.add(s)
	m.delete(s, viaConnect)
}

// truncateSource loses records that the copy has, which must stop it with v1.StopCopyRequest.
func (m *move) truncateSource() {
	m.kafka.EndTransaction(m.topic, 1, false)
	m.kafka.EndTransaction(m.topic, 2, false)
	_, end := m.kafka.Offsets(m.topic, 0)
	m.produce(0, 0)
	m.catchUp()
	m.say("truncate the source of %s, and let it grow again", m.name)
	m.kafka.Elect(m.topic, 0, end)
	for range m.between(0, 5) {
		m.produce(0, 0)
	}
	if status := m.catchUp(); status.State != migrate.Stopped || !strings.Contains(status.Problem, "truncated") {
		fail("the copy of a truncated topic is %+v, want it stopped", status)
	}
	m.called["v1.StopCopyRequest"] = true
	m.deleteCopy()
}

func (m *move) promote() {
	m.catchUp()
	m.changeSource()
	m.kafka.EndTransaction(m.topic, 1, m.oneIn(2))
	m.kafka.EndTransaction(m.topic, 2, m.oneIn(2))
	s := m.expected()
	m.say("promote %s", m.name)
	limit := oneOf(m.run, patience, time.Duration(m.between(300, 1500))*time.Millisecond)
	within(2*patience, func() {
		m.command(limit, 400, func(ctx context.Context, mover *migrate.Mover) {
			if _, err := mover.Promote(ctx, migrate.PromoteOptions{Wait: patience}); err != nil {
				limit = patience
				notYet("the promotion of %s fails: %v", m.name, err)
			}
		})
	})
	m.called["v1.PromoteCopyRequest"] = true
	// The model knows only Varve's own defaults.
	reset := kmsg.AlterConfigsRequestResource{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: m.topic,
		Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "varve.kafka.rules", Value: new("false")}},
	}
	ask(m.run, &kmsg.AlterConfigsRequest{Version: 1, Resources: []kmsg.AlterConfigsRequestResource{reset}},
		func(a *kmsg.AlterConfigsResponse) int16 { return a.Resources[0].ErrorCode })
	// AlterConfigs keeps the topic's unlimited retention if the namespace's is shorter.
	inherited := settings{}.proto()
	inherited.RetentionBytes = new(uint64)
	call[v1.UpdateStreamResponse](m.run, &v1.UpdateStreamRequest{Stream: m.name, Settings: inherited})
	m.add(s)
	m.spread(s)
}

// expected commits some positions at the source, and returns the stream that a promotion must give.
func (m *move) expected() *stream {
	s := newStream(m.name, m.kafka.Partitions(m.topic))
	for i, sh := range s.shards {
		start, end := m.kafka.Offsets(m.topic, i)
		sh.start, sh.copied = uint64(start), uint64(end)
		sh.records = slices.Repeat([]string{""}, int(end))
		for _, x := range m.kafka.Records(m.topic, i) {
			sh.records[x.Offset] = string(x.Value)
		}
		if group := oneOf(m.run, groupNames(s)...); m.oneIn(2) {
			sh.positions[group] = m.between(0, uint64(end))
			m.kafka.Commit(group, m.topic, source.Position{Partition: int32(i), Offset: int64(sh.positions[group])})
		}
	}
	return s
}
