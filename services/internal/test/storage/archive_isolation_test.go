package storage_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/archive"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// uploadFaults are the ways in which a store can fail the objects of streams named bad*.
func uploadFaults() map[string]fault.Fault {
	return map[string]fault.Fault{
		"segments refused":  {Op: fault.Put, Key: "streams/logs/bad", Times: -1, Before: bucket.ErrDenied},
		"segments hang":     {Op: fault.Put, Key: "streams/logs/bad", Times: -1, Delay: time.Hour},
		"manifests refused": {Op: fault.Put, Key: "manifests/logs/bad", Times: -1, Before: bucket.ErrUnavailable},
	}
}

func shortUploadTimeout() nodetest.Tune {
	return nodetest.TuneStore(func(o *tiering.Options) { o.UploadTimeout = time.Minute })
}

// smallLog is [segmenting] with a log of 4 MiB.
func smallLog(brokers int) nodetest.Options {
	return segmenting(brokers).With(nodetest.SmallLog(4<<20, 256<<10))
}

func archiveStateOf(b *broker.Broker, id meta.ShardID) archive.State {
	for _, st := range b.Archiver().States() {
		if st.Shard == id {
			return st
		}
	}
	return archive.State{}
}

func TestFailingStreamsDoNotHoldUploadSlots(t *testing.T) {
	for name, f := range uploadFaults() {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := nodetest.StartNode(t, segmenting(1, "--segment-age=1s").With(shortUploadTimeout()))
				heal := n.Faults.Inject(f)
				bad := make([]meta.ShardID, nodetest.Sized(250, 40)) // 250 are more than all slots and stalled uploads.
				for i := range bad {
					bad[i] = n.Create(fmt.Sprintf("logs/bad%d", i))
					n.Append(bad[i], ownSegment("stuck"))
				}
				good := n.Create("logs/good")
				for i := range 10 {
					time.Sleep(3 * time.Second)
					if err := brokertest.AppendWithin(n, good, replica.Archive, 2*time.Second, ownSegment("archived")); err != nil {
						t.Fatalf("archived append %d to the healthy stream: %v", i, err)
					}
				}
				if got := brokertest.MetricSum(n.Broker, "varve_archive_failures_total"); got < float64(len(bad)) {
					t.Errorf("varve_archive_failures_total = %v, want at least %d", got, len(bad))
				}
				if st := archiveStateOf(n.Broker, bad[0]); st.Err == nil || st.Lag < 30*time.Second {
					t.Errorf("state of a failing shard = %+v, want an error and the age of its record", st)
				}
				if st := archiveStateOf(n.Broker, good); st.Err != nil {
					t.Errorf("state of the healthy shard = %+v, want no error", st)
				}
				heal()
				brokertest.Await(t, 2*time.Minute, "every shard to catch up", func() bool {
					return len(n.Broker.Archiver().States()) == 0
				})
				brokertest.Want(t, n.Read(bad[0], 0), ownSegment("stuck"))
			})
		})
	}
}

func TestUnarchivableStreamIsThrottledBeforeTheLogIsFull(t *testing.T) {
	for name, f := range uploadFaults() {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := nodetest.StartNode(t, smallLog(1).With(shortUploadTimeout()))
				bad, good := n.Create("logs/bad"), n.Create("logs/good")
				heal := n.Faults.Inject(f)
				stored := brokertest.Fill(n, bad)
				time.Sleep(15 * time.Second)
				err := brokertest.AppendWithin(n, bad, replica.Quorum, time.Second, "more")
				if _, ok := errors.AsType[*meta.Throttled](err); !ok || !strings.Contains(err.Error(), "cannot be archived") {
					t.Errorf("append to the failing stream: %v, want a throttle that names archiving", err)
				}
				value := strings.Repeat("g", 32<<10)
				for i := range 400 { // three times the budget
					if err := brokertest.AppendWithin(n, good, replica.Quorum, 5*time.Second, value); err != nil {
						t.Fatalf("append %d to the healthy stream: %v", i, err)
					}
				}
				if keys := n.Cluster().Keys(tiering.ProbeKey); len(keys) != 0 {
					t.Errorf("the probe left %q in the bucket", keys)
				}
				heal()
				brokertest.Await(t, 2*time.Minute, "an upload of the failing stream", func() bool {
					return brokertest.ViewOf(t, n, bad).Droppable > 1 && archiveStateOf(n.Broker, bad).Err == nil
				})
				n.Archive(bad, "after")
				brokertest.Want(t, n.Read(bad, 0), append(stored, "after")...)
			})
		})
	}
}

func TestUnarchivableStreamsOfSeveralLeadersLeaveSpaceForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, smallLog(3))
		for _, n := range c.Nodes {
			n.Faults.Inject(uploadFaults()["segments refused"])
		}
		for i, n := range c.Nodes {
			id := n.Create(fmt.Sprintf("logs/bad%d", i))
			c.Nodes.Append(id, "first")
			c.Lead(n, id)
			// Appends take no simulated time, so they could fill the logs before an upload has run.
			brokertest.FillPaced(n, id, synctest.Wait)
		}
		good := c.Nodes[0].Create("logs/good")
		c.Nodes.Append(good, "first")
		c.Lead(c.Nodes[0], good)
		value := strings.Repeat("g", 32<<10)
		for i := range 260 { // twice the budget
			if err := brokertest.AppendWithin(c.Nodes[0], good, replica.Quorum, 10*time.Second, value); err != nil {
				t.Fatalf("append %d to the healthy stream: %v", i, err)
			}
		}
	})
}

func TestBucketOutageUsesTheWholeLog(t *testing.T) {
	for name, f := range map[string]fault.Fault{
		"all requests fail": {Times: -1, Before: bucket.ErrUnavailable},
		"all segments hang": {Op: fault.Put, Key: "streams/", Times: -1, Delay: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := nodetest.StartNode(t, smallLog(1))
				id := n.Create("logs/app")
				n.Faults.Inject(f)
				var err error
				for err == nil {
					err = brokertest.AppendWithin(n, id, replica.Quorum, 10*time.Second, strings.Repeat("x", 16<<10))
				}
				if !strings.Contains(err.Error(), "the object store accepts no writes") {
					t.Errorf("append to a full log: %v, want the outage as the reason", err)
				}
				if left, all, _ := n.Broker.Log().Room(); left > all/10 {
					t.Errorf("throttled with %d of %d bytes free, want a full log", left, all)
				}
			})
		})
	}
}

// An upload that began in an outage may wait in its retry delay after the bucket is back.
// That is no reason to throttle a stream that uses little of the log.
func TestSmallStreamIsNotThrottledAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, smallLog(1))
		large, slow := n.Create("logs/large"), n.Create("logs/slow")
		n.Faults.Outage(bucket.ErrUnavailable)
		if err := brokertest.AppendWithin(n, slow, replica.Archive, 2*time.Second, "first"); err == nil {
			t.Fatal("a record was archived during the outage")
		}
		for range 100 {
			if err := brokertest.AppendWithin(n, large, replica.Quorum, 10*time.Second, strings.Repeat("x", 16<<10)); err != nil {
				t.Fatal(err)
			}
		}
		n.Faults.Inject(fault.Fault{Op: fault.Put, Key: "streams/logs/", Times: -1, Delay: 8 * time.Second})
		n.Faults.Inject(fault.Fault{Match: leaderPackPut, Times: -1, Delay: 8 * time.Second})
		n.Faults.Outage(nil)
		for i := range 50 {
			if err := brokertest.AppendWithin(n, slow, replica.Quorum, 50*time.Millisecond, "more"); err != nil {
				t.Fatalf("append %d after the outage: %v", i, err)
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}

// It takes seconds to tell an outage from a stream whose own uploads hang. A stream that uses
// little of the log is not throttled meanwhile.
func TestSmallStreamIsNotThrottledWhenAnOutageBegins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, smallLog(1))
		large, slow := n.Create("logs/large"), n.Create("logs/slow")
		n.Archive(slow, "before")
		n.Faults.Inject(fault.Fault{Op: fault.Put, Times: -1, Delay: time.Hour})
		if err := brokertest.AppendWithin(n, slow, replica.Archive, 100*time.Millisecond, "first"); err == nil {
			t.Fatal("a record was archived during the outage")
		}
		for brokertest.AppendWithin(n, large, replica.Quorum, 10*time.Millisecond, strings.Repeat("x", 16<<10)) == nil {
		}
		for i := range 50 {
			if err := brokertest.AppendWithin(n, slow, replica.Quorum, 50*time.Millisecond, "more"); err != nil {
				t.Fatalf("append %d in the outage: %v", i, err)
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}

// A session has no deadline. Its producer must still hear the reason before it gives up.
func TestIdempotentSessionHearsWhyItIsThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, segmenting(1).With(nodetest.SmallLog(1<<20, 64<<10)))
		id := n.Create("logs/bad")
		n.Faults.Inject(uploadFaults()["segments refused"])
		brokertest.Fill(n, id)
		ctx, cancel := context.WithCancel(t.Context())
		defer time.AfterFunc(5*time.Second, cancel).Stop()
		_, err := n.Send(ctx, id, broker.Append{
			Batch:     nodetest.Batch(batch.Producer{ID: 1}, "more"),
			Admission: broker.Admission{Via: new(broker.Shortcut)},
		})
		if _, ok := errors.AsType[*meta.Throttled](err); !ok || !strings.Contains(err.Error(), "access denied") {
			t.Errorf("append in a session: %v, want a throttle with the store's answer", err)
		}
	})
}

func TestHangingMergeDoesNotHoldUpOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, segmenting(1))
		bad, good := n.Create("logs/bad"), n.Create("logs/good")
		n.Faults.Inject(fault.Fault{Op: fault.Put, Key: "streams/logs/bad", Skip: 8, Times: -1, Delay: time.Hour})
		for _, id := range []meta.ShardID{bad, good} {
			for i := range 8 {
				n.Archive(id, ownSegment(fmt.Sprint(i)))
			}
		}
		brokertest.Await(t, 5*time.Second, "the merge of the healthy stream", func() bool {
			return len(brokertest.Newest(n, good).Segments) == 1
		})
	})
}

// The segments of one shard go up together, are marked in order whichever ends first, and
// a failure in the middle loses and repeats nothing.
func TestSegmentsOfOneShardAreUploadedInParallel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, options(1, "--wal-file-size=8MiB", "--segment-size=4MiB"))
		id := n.Create("logs/app")
		isFirst := func(c fault.Call) bool {
			k, err := tiering.ParseSegmentKey(c.Key)
			return err == nil && k.Base == 1
		}
		n.Faults.Inject(fault.Fault{Op: fault.Put, Key: "streams/", Match: isFirst, Delay: 400 * time.Millisecond})
		n.Faults.Inject(fault.Fault{Op: fault.Put, Key: "streams/", Skip: 1, Before: bucket.ErrUnavailable})
		n.Faults.ResetCounts()
		var values []string
		var last []byte
		for i := range 48 {
			values = append(values, fmt.Sprint(i, strings.Repeat("x", 512<<10)))
			last = nodetest.Batch(batch.Producer{ID: 9, Sequence: int32(i)}, values[i])
			brokertest.MustSend(t, n, id, append([]byte(nil), last...))
		}
		time.Sleep(200 * time.Millisecond)
		if puts := n.Faults.Count(fault.Put); puts < 4 {
			t.Errorf("%d puts while the first segment is on its way, want at least 4 segments", puts)
		}
		if keys := n.Cluster().Keys("manifests/"); len(keys) != 0 {
			t.Errorf("manifests %q were written before the first segment", keys)
		}
		n.Archive(id, "end")
		if _, err := n.Broker.Abandon(n.Cluster().Context(), id, brokertest.LoseDisk(n, id), false); err != nil {
			t.Fatal(err)
		}
		brokertest.Want(t, n.Read(id, 0), append(values, "end")...)
		if r := brokertest.MustSend(t, n, id, last); !r.Duplicate {
			t.Errorf("the last batch again: %+v, want a duplicate by the archived state", r)
		}
	})
}
