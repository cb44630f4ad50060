package feature_test

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// This file checks that retention takes no job whose dead letter exceeds the largest batch.

func incompressible(size int) []byte {
	value := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	return value
}

// raiseBatchLimit lets Kafka's clients append the largest batch.
func (w *queueWorld) raiseBatchLimit() {
	w.T.Helper()
	limit := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: "max.message.bytes", Value: new(strconv.Itoa(batch.MaxRaw))}
	response, err := w.Any().DialKafka().Do(&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "jobs", Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{limit},
	}}})
	w.ok(err)
	if code := response.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode; code != 0 {
		w.T.Fatalf("raising max.message.bytes fails with code %d", code)
	}
	w.Advance(time.Second)
}

// withLargeJob adds a large job and a small one to a stream that keeps a minute, and rejects both.
func withLargeJob(t *testing.T, walBudget string, value []byte, test func(*queueWorld)) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		settings := forAMinute()
		settings.MaxRecordBytes = new(uint64(0))
		w.ok(errorOf(w.client.UpdateStream(w.ctx, jobsStream, settings, 0, 0)))
		w.raiseBatchLimit()
		w.configure(sdk.QueueSettings{})
		w.add(0, "first") // Its letter creates the internal stream, which then gets another leader than the job's shard.
		w.ok(w.await("first#1").Reject(w.ctx, "no"))
		w.Eventually("the first letter is stored", func() bool { return len(w.letters()) == 1 })
		w.ok(errorOf(w.Discard(w.ctx, w.letters()[0].ID)))
		leader := w.Leader(w.shard(0))
		w.Lead(leader.Others()[0], w.internalStreams()[0].Shard(0))

		var b batch.Builder
		w.ok(b.Add(&batch.Record{Value: value, Time: time.Now().UnixMilli()}))
		data, err := new(batch.Codec).SealLarge(&b, batch.None, batch.NoProducer())
		w.ok(err)
		if code := leader.Produce("jobs", 0, data); code != 0 {
			t.Fatalf("producing a value of %d bytes fails with code %d", len(value), code)
		}
		w.add(0, "small")
		for range 2 {
			jobs, err := w.Receive(w.ctx, 1, time.Minute)
			w.ok(err)
			w.ok(jobs[0].Reject(w.ctx, strings.Repeat("because ", 100)))
		}
		test(w)
	}, kafkaInN, "--wal-budget="+walBudget)
}

func TestLargeDeadLetterOutlastsTheRetention(t *testing.T) {
	for _, c := range []struct {
		walBudget string
		size      int
	}{{"64MiB", batch.MaxBatch - 80}, {"1GiB", 7 << 20}} {
		t.Run(c.walBudget, func(t *testing.T) {
			value := incompressible(c.size)
			withLargeJob(t, c.walBudget, value, func(w *queueWorld) {
				awaitFirstOffset(w.Cluster, w.shard(0), 3)
				letter := w.letters()[0]
				if !bytes.Equal(letter.Value, value) {
					w.T.Fatalf("the dead letter has %d bytes, want the %d of its job", len(letter.Value), len(value))
				}
				w.ok(errorOf(w.Redrive(w.ctx, letter.ID)))
				jobs, err := w.Receive(w.ctx, 1, time.Minute)
				w.ok(err)
				if len(jobs) != 1 || !bytes.Equal(jobs[0].Value, value) {
					w.T.Errorf("the redrive gives %d jobs, want one with the original value", len(jobs))
				}
			})
		})
	}
}

// Each size is just below the largest batch that a log with this budget takes.
func TestJobThatFitsNoDeadLetterStaysInItsStream(t *testing.T) {
	for walBudget, size := range map[string]int{"1GiB": batch.MaxRaw - 200, "192MiB": 8<<20 - 8<<10 - 1200} {
		t.Run(walBudget, func(t *testing.T) {
			withLargeJob(t, walBudget, incompressible(size), func(w *queueWorld) {
				w.Eventually("the later job becomes a dead letter", func() bool { return len(w.letters()) == 1 })
				w.Advance(3 * time.Minute)
				if got := firstOffsetOf(w.Cluster, w.shard(0)); got > 1 {
					w.T.Errorf("the first offset is %d, want retention to keep the job at offset 1", got)
				}
				wantHolder(w.Cluster, w.shard(0), "queue workers")

				job := w.wantJobs(sdk.JobsOptions{}, "0:1  blocked")[0]
				if !strings.Contains(job.Reason, "too large for a dead letter") {
					w.T.Errorf("the job's reason is %q, want that it is too large", job.Reason)
				}
				status, err := w.Cancel(w.ctx, job.Position)
				w.ok(err)
				if status.State != sdk.JobCancelled {
					w.T.Fatalf("the job is %s after its cancellation, want it cancelled", status.State)
				}
				awaitFirstOffset(w.Cluster, w.shard(0), 3)
			})
		})
	}
}

// addReferenceLetter stores the dead letter that release 0.5.0 wrote for a large record of the first shard.
func (w *queueWorld) addReferenceLetter(offset uint64) {
	w.T.Helper()
	var appended time.Time
	for r, err := range w.client.Read(w.ctx, jobsStream, sdk.FromStart()) {
		w.ok(err)
		if r.Offset == offset {
			appended = r.AppendTime
			break
		}
	}
	le := binary.LittleEndian
	header := le.AppendUint32([]byte{1, 1}, 0)
	header = le.AppendUint64(header, offset)
	header = le.AppendUint64(header, uint64(appended.UnixMicro()))
	header = entry.AppendString16(le.AppendUint16(header, 1), strings.Repeat("because ", 100))
	data := nodetest.Encode(w.T, batch.None, batch.Record{Headers: []batch.Header{{Key: "varve-dead-letter", Value: header}}})

	id, answered := w.internalStreams()[0].Shard(0), make(chan error, 1)
	w.ok(w.Leader(id).Broker.Append(w.ctx, id, broker.Append{Batch: data}, func(_ broker.Result, err error) { answered <- err }))
	w.ok(<-answered)
}

func TestLetterThatOnlyRefersToItsRecordIsRedrivenWithTheOthers(t *testing.T) {
	for walBudget, size := range map[string]int{"1GiB": batch.MaxRaw - 200, "192MiB": 8<<20 - 8<<10 - 1200} {
		t.Run(walBudget, func(t *testing.T) {
			withLargeJob(t, walBudget, incompressible(size), func(w *queueWorld) {
				w.Eventually("the later job becomes a dead letter", func() bool { return len(w.letters()) == 1 })
				w.addReferenceLetter(1)
				w.ok(errorOf(w.RedriveAll(w.ctx)))
				for _, want := range []int{len("small"), size} {
					jobs, err := w.Receive(w.ctx, 1, time.Minute)
					w.ok(err)
					if len(jobs) != 1 || len(jobs[0].Value) != want {
						w.T.Fatalf("the redrive gives %d jobs, want one of %d bytes", len(jobs), want)
					}
				}
			})
		})
	}
}
