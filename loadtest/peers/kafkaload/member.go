package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/loadtest/check/kafkacheck"
)

// session is the shortest that brokers allow, so that members can expire during a fault.
const session = 6 * time.Second

// member is one member of the group. It never moves a position back itself:
//
//   - It commits only the records of its latest poll, one commit at a time, and gives up no
//     partition between the poll and the commit.
//   - It does not commit once it has been removed from the group. The client would join under a
//     new id, with which it could commit partitions that another member has read further.
//   - It leaves after it has stopped waiting for a commit. That request may still be in a socket,
//     where only a new generation keeps it from replacing a later commit.
type member struct {
	*load
	unanswered atomic.Int32 // Commit requests that a broker may still read.

	mu    sync.Mutex
	id    string        // The member id of its first assignment.
	reads map[int32]int // The recorder's number for the latest ownership of each partition.
}

// consume runs one member after the other until ctx ends.
func (l *load) consume(ctx context.Context, id int, random *rand.Rand) error {
	for n := 0; ctx.Err() == nil; n++ {
		stay, cancel := context.WithTimeout(ctx, 3*time.Second+time.Duration(random.Int64N(int64(20*time.Second))))
		m := &member{load: l, reads: map[int32]int{}}
		err := m.run(stay, fmt.Sprintf("member-%d.%d", id, n))
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

func (m *member) run(ctx context.Context, name string) error {
	client, err := m.client(name,
		kgo.ConsumerGroup(m.topic), kgo.ConsumeTopics(m.topic), kgo.SessionTimeout(session), kgo.HeartbeatInterval(session/12),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.OnPartitionsAssigned(m.onAssigned), kgo.WithHooks(m))
	if err != nil {
		return err
	}
	defer client.CloseAllowingRebalance()
	for {
		fetches := client.PollFetches(ctx)
		fetches.EachError(func(_ string, partition int32, err error) {
			if !expected(err) {
				m.report(fmt.Errorf("%s could not read partition %d: %w", name, partition, err))
			}
		})
		if offsets := m.receive(fetches); len(offsets) > 0 && !m.commit(client, offsets) {
			return nil
		}
		client.AllowRebalance()
		if !sleep(ctx, 50*time.Millisecond) {
			return nil
		}
	}
}

// expected reports whether a fault may cause an error of a poll. The client recovers from the loss
// of its group session and from errors of the network, such as a connection that a starting broker closes.
func expected(err error) bool {
	if _, ok := errors.AsType[*kgo.ErrGroupSession](err); ok {
		return true
	}
	if code, ok := errors.AsType[*kerr.Error](err); ok {
		return code.Retriable
	}
	_, lost := errors.AsType[*kgo.ErrDataLoss](err)
	return !lost
}

func (m *member) onAssigned(_ context.Context, client *kgo.Client, added map[string][]int32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.id == "" {
		m.id, _ = client.GroupMetadata()
	}
	for _, partition := range added[m.topic] {
		m.reads[partition] = m.assigned(partition)
	}
}

// receive records the fetched records, and returns the offsets that follow them.
func (m *member) receive(fetches kgo.Fetches) map[int32]kgo.EpochOffset {
	m.mu.Lock()
	defer m.mu.Unlock()
	offsets := map[int32]kgo.EpochOffset{}
	for r := range fetches.RecordsAll() {
		m.delivered(m.reads[r.Partition], r)
		offsets[r.Partition] = kgo.EpochOffset{Epoch: r.LeaderEpoch, Offset: r.Offset + 1}
	}
	return offsets
}

var errRemoved = errors.New("the member was removed from the group")

// commit commits offsets, and reports whether the member may stay in the group.
func (m *member) commit(client *kgo.Client, offsets map[int32]kgo.EpochOffset) (stay bool) {
	ctx := kgo.PreCommitFnContext(context.Background(), func(r *kmsg.OffsetCommitRequest) error {
		m.mu.Lock()
		defer m.mu.Unlock()
		if r.MemberID != m.id {
			return errRemoved
		}
		return nil
	})
	acked, called := map[int32]bool{}, m.now()
	var failed error
	client.CommitOffsetsSync(ctx, map[string]map[int32]kgo.EpochOffset{m.topic: offsets},
		func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, response *kmsg.OffsetCommitResponse, err error) {
			if failed = err; err != nil {
				return
			}
			for _, t := range response.Topics {
				for _, p := range t.Partitions {
					acked[p.Partition] = p.ErrorCode == 0
				}
			}
		})
	returned := m.now()
	for partition, at := range offsets {
		m.committed(kafkacheck.Commit{Partition: uint32(partition), Offset: at.Offset, Acked: acked[partition], Called: called, Returned: returned})
	}
	return !errors.Is(failed, errRemoved) && m.unanswered.Load() == 0
}

// OnBrokerWrite implements kgo.HookBrokerWrite. The hooks also see the client's own retries.
func (m *member) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, err error) {
	if key == kmsg.OffsetCommit.Int16() && err == nil {
		m.unanswered.Add(1)
	}
}

// OnBrokerRead implements kgo.HookBrokerRead. A broker that has closed a connection reads no more of it.
func (m *member) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, err error) {
	if key == kmsg.OffsetCommit.Int16() && (err == nil || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)) {
		m.unanswered.Add(-1)
	}
}
