package broker_test

import (
	"fmt"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/wal"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// sequence is an idempotent producer's next batches.
type sequence struct{ p batch.Producer }

func producer(id int64) *sequence { return &sequence{batch.Producer{ID: id}} }

func (s *sequence) next(values ...string) []byte {
	b := nodetest.Batch(s.p, values...)
	s.p.Sequence = batch.NextSequence(s.p.Sequence, len(values))
	return b
}

// Rows: C2, B10, B11
func TestC2_OffsetsGoOnOverEveryStop(t *testing.T) {
	for name, stop := range stops {
		t.Run(name, func(t *testing.T) {
			c := nodetest.Start(t, nodetest.Options{})
			n := c.Nodes[0]
			id := n.Create("logs/app")
			var all []string
			for i := range 5 {
				for j := range 3 {
					v := fmt.Sprintf("%d-%d", i, j)
					r := n.Append(id, v, v+"'")
					if r.First != meta.Offset(len(all)) || r.Next != r.First+2 || r.Tail < r.Next {
						t.Fatalf("append %s: offsets %d to %d, tail %d; want from %d", v, r.First, r.Next, r.Tail, len(all))
					}
					all = append(all, v, v+"'")
				}
				want(t, n.Read(id, 0), all...)
				stop(n)
				n.Start()
			}
			want(t, n.Read(id, 0), all...)
			want(t, n.Read(id, 7), all[7:]...)
			ends, err := n.Broker.CheckTail(c.Context(), id)
			if err != nil || ends.Tail != meta.Offset(len(all)) || ends.Start != 0 {
				t.Fatalf("ends %+v, %v", ends, err)
			}
		})
	}
}

// Rows: C3, W11
func TestC3_W11_ResendGetsFirstAnswerOverEveryStop(t *testing.T) {
	for name, stop := range stops {
		for _, archived := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, archived %t", name, archived), func(t *testing.T) {
				n := nodetest.StartNode(t, nodetest.Options{})
				id := n.Create("logs/app")
				p := producer(77)
				var sent [][]byte
				var first []broker.Result
				for i := range 40 {
					sent = append(sent, p.next(fmt.Sprint(i)))
					first = append(first, mustSend(t, n, id, sent[i]))
				}
				if archived {
					n.Archive(id, "archived")
				}
				stop(n)
				n.Start()
				for i := 39; i >= 8; i-- {
					r := mustSend(t, n, id, sent[i])
					if !r.Duplicate || r.OffsetUnknown || r.First != first[i].First || r.Time != first[i].Time {
						t.Fatalf("resend %d: %+v, first answer %+v", i, r, first[i])
					}
				}
				if r := mustSend(t, n, id, sent[7]); !r.Duplicate || !r.OffsetUnknown {
					t.Fatalf("resend beyond the window: %+v", r)
				}
				next := mustSend(t, n, id, p.next("new"))
				if next.Duplicate {
					t.Fatalf("a new batch is called a duplicate: %+v", next)
				}
				if got := n.Read(id, 0); len(got) != int(next.Next) || got[len(got)-1] != "new" {
					t.Fatalf("%d records, want %d", len(got), next.Next)
				}
			})
		}
	}
}

// Rows: E24, D2
func TestE24_EveryStartLeadsAnEpochOfItsOwn(t *testing.T) {
	for _, mode := range []wal.Mode{wal.Commit, wal.Periodic} {
		for name, stop := range stops {
			t.Run(fmt.Sprintf("%s, %s", mode, name), func(t *testing.T) {
				nodetest.Run(t, nodetest.Options{Flags: []string{fsync(mode)}}, func(t *testing.T, c *nodetest.Cluster) {
					n := c.Nodes[0]
					id := n.Create("logs/app")
					var epoch meta.Epoch
					for range 3 {
						n.Append(id, "x")
						row, err := n.Catalog.Shard(c.Context(), id)
						if err != nil {
							t.Fatal(err)
						}
						if _, boot := n.Broker.Identity(); row.Boot != boot || row.Epoch <= epoch {
							t.Fatalf("row %+v is not a new epoch of boot %d", row, boot)
						}
						epoch = row.Epoch
						stop(n)
						n.Start()
					}
				})
			})
		}
	}
}

// A leader that dies between taking a batch and writing it: nothing was answered,
// and the next start may not go on in the same epoch.
func TestE24_KilledBetweenSendAndWrite(t *testing.T) {
	var faults *vfstest.Fault
	c := nodetest.Start(t, nodetest.Options{Tune: faultyDisk(&faults)})
	n := c.Nodes[0]
	id := n.Create("logs/app")
	n.Append(id, "stored")
	before, err := n.Catalog.Shard(c.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	release := faults.HoldSync(nil)
	answered := make(chan error, 1)
	err = n.Broker.Append(c.Context(), id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), "lost")},
		func(_ broker.Result, err error) { answered <- err })
	if err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-answered:
		t.Fatalf("answered before it was on disk: %v", err)
	default:
	}
	left := n.Disk.CrashClone(vfstest.CrashOptions{})
	release()
	n.Kill()
	n.StartOn(left)
	want(t, n.Read(id, 0), "stored")
	r := n.Append(id, "next")
	if r.First != 1 {
		t.Fatalf("first offset %d, want 1", r.First)
	}
	after, err := n.Catalog.Shard(c.Context(), id)
	if err != nil || after.Epoch <= before.Epoch {
		t.Fatalf("epoch %d after %d, %v", after.Epoch, before.Epoch, err)
	}
}

// Rows: D2, C2, B12
func TestD2_PeriodicModeAfterAPowerCutGoesOnInTheNextLineage(t *testing.T) {
	c := nodetest.Start(t, nodetest.Options{Flags: []string{"--fsync=periodic"}})
	n := c.Nodes[0]
	id := n.Create("logs/app")
	n.Append(id, "a", "b")
	n.Archive(id, "c")
	before, _ := n.Broker.Identity()
	disk := n.Disk.CrashClone(vfstest.CrashOptions{Data: vfstest.KeepNone})
	n.Kill()
	n.Flags = append(n.Flags, "--test-boot-id=another boot")
	n.StartOn(disk)
	if now, _ := n.Broker.Identity(); now == before {
		t.Fatal("the machine went down in periodic mode, and the storage id was kept")
	}
	// What was archived is there whatever the disk lost.
	want(t, n.Read(id, 0), "a", "b", "c")
	if r := n.Append(id, "d"); r.First != 3 || r.Lineage.Counter() != 1 {
		t.Fatalf("append after the rotation: %+v", r)
	}
	n.Archive(id, "e")
	stops["clean stop"](n)
	n.Start()
	want(t, n.Read(id, 0), "a", "b", "c", "d", "e")
	row, err := n.Catalog.Shard(c.Context(), id)
	if err != nil || row.Lineage.Counter() != 1 {
		t.Fatalf("row %+v, %v: want the next lineage", row, err)
	}
}
