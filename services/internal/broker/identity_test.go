package broker_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// Rows: D1
func TestD1_CopiedDirectoryIsRefused(t *testing.T) {
	n := nodetest.StartNode(t, nodetest.Options{})
	id := n.Create("logs/app")
	n.Append(id, "one")
	copied := n.Disk.KillClone()
	n.Kill()
	n.Start() // start 2 of the directory
	n.Append(id, "two")
	// The copy starts, too: it is start 2 of the same storage id, by another boot.
	twin := duplicate(n, copied)
	isErr(t, twin.TryStart(), meta.ErrStranger)
	n.Append(id, "three")
	want(t, n.Read(id, 0), "one", "two", "three")
	// Again: its start count is higher now, but its log ends before what the living
	// one has reported.
	if err := n.Broker.Report(n.Cluster().Context()); err != nil {
		t.Fatal(err)
	}
	isErr(t, twin.TryStart(), meta.ErrStranger)
}

// Rows: D1
func TestD1_RolledBackDirectoryIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, nodetest.Options{})
		id := n.Create("logs/app")
		n.Append(id, "one")
		old := n.Disk.KillClone()
		for range 3 {
			n.Kill()
			n.Start()
			n.Append(id, "more")
		}
		n.Kill()
		n.SetDisk(old)
		isErr(t, n.TryStart(), meta.ErrStranger)
	})
}

// A directory that another start of itself overtook stops when it reports.
//
// Rows: D1
func TestD1_OvertakenStartStops(t *testing.T) {
	n := nodetest.StartNode(t, nodetest.Options{})
	n.Append(n.Create("logs/app"), "one")
	later := n.Disk.KillClone()
	other := duplicate(n, later)
	other.Start()
	isErr(t, n.Broker.Report(n.Cluster().Context()), meta.ErrStranger)
	if err := other.Broker.Report(n.Cluster().Context()); err != nil {
		t.Fatal(err)
	}
}

// Rows: D13, E34, B27
func TestD13_WipedDirectoryWaitsAndIsAbandoned(t *testing.T) {
	cases := []struct {
		name     string
		archived []string // in the bucket
		tail     []string // on the lost disk alone
		source   broker.Source
	}{
		{"from the bucket", []string{"a", "b"}, []string{"c"}, broker.FromBucket},
		{"from nothing", nil, []string{"c"}, broker.FromNothing},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			n := nodetest.StartNode(t, nodetest.Options{})
			id := n.Create("logs/app")
			for _, v := range c.archived {
				n.Archive(id, v)
			}
			n.Append(id, c.tail...)
			if _, err := n.Broker.Abandon(n.Cluster().Context(), id, nil, true); err == nil {
				t.Fatal("a shard that is served may be abandoned")
			}
			gone := lost(n, id)

			_, err := send(n, id, nodetest.Batch(producer(1).p, "x"))
			if !broker.Waits(err) {
				t.Fatalf("append to a shard whose only copy is gone: %v", err)
			}
			// What the bucket has is still read. It never passes for the whole: the
			// reader is told that the shard waits.
			values, err := n.TryRead(n.Cluster().Context(), id, 0)
			if !broker.Waits(err) {
				t.Fatalf("read %q, %v", values, err)
			}
			want(t, values, c.archived...)
			// So is one that had read on, from the copy that is gone: nothing says that
			// there is no such offset.
			if _, err := n.TryRead(n.Cluster().Context(), id, meta.Offset(len(c.archived)+1)); !broker.Waits(err) {
				t.Fatalf("read on from beyond the bucket: %v", err)
			}

			for name, lost := range map[string][]meta.StorageID{"nothing is named": nil, "another is named": {{9}}, "one too many": append([]meta.StorageID{{9}}, gone...)} {
				if _, err := n.Broker.Abandon(n.Cluster().Context(), id, lost, false); !errors.Is(err, meta.ErrInvalid) {
					t.Fatalf("abandon where %s: %v", name, err)
				}
			}
			before, _ := n.Catalog.Shard(n.Cluster().Context(), id)
			dry, err := n.Broker.Abandon(n.Cluster().Context(), id, gone, true)
			if err != nil {
				t.Fatal(err)
			}
			if after, _ := n.Catalog.Shard(n.Cluster().Context(), id); after.Revision != before.Revision {
				t.Fatal("a dry run changed the row")
			}
			done, err := n.Broker.Abandon(n.Cluster().Context(), id, gone, false)
			if err != nil {
				t.Fatal(err)
			}
			if done.Source != c.source || done.Source != dry.Source || done.Next != dry.Next || done.KeptLSN != dry.KeptLSN ||
				int(done.Next) != len(c.archived) || done.New != done.Old+1 || len(done.GivenUp) != 1 {
				t.Fatalf("abandoned %+v, dry run %+v", done, dry)
			}
			want(t, n.Read(id, 0), c.archived...)
			r := n.Append(id, "new")
			if int(r.First) != len(c.archived) || r.Lineage != done.New {
				t.Fatalf("append afterwards: %+v", r)
			}
			n.Archive(id, "newer")
			all := append(append([]string{}, c.archived...), "new", "newer")
			want(t, n.Read(id, 0), all...)
			stops["power cut"](n)
			n.Start()
			want(t, n.Read(id, 0), all...)
			n.Archive(id, "newest")
			stops["clean stop"](n)
			n.Start()
			want(t, n.Read(id, 0), append(all, "newest")...)
		})
	}
}

// Rows: D2, D13
func TestD2_RotationsKeepThePast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, nodetest.Options{Flags: []string{"--fsync=periodic"}})
		id := n.Create("logs/app")
		n.Archive(id, "a")
		n.Append(id, "b", "c")
		// The machine goes down: a new storage id, which is no member of the row. The
		// log's own predecessor is, so the shard goes on without an operator.
		disk := n.Disk.CrashClone(vfstest.CrashOptions{Data: vfstest.KeepAll, Names: vfstest.KeepAll})
		n.Kill()
		n.Flags = append(n.Flags, "--test-boot-id=another")
		n.StartOn(disk)
		want(t, n.Read(id, 0), "a", "b", "c")
		n.Archive(id, "d")
		// Twice more, with the bucket holding all of three lineages.
		for _, boot := range []string{"third", "fourth"} {
			disk = n.Disk.CrashClone(vfstest.CrashOptions{Data: vfstest.KeepAll, Names: vfstest.KeepAll})
			n.Kill()
			n.Flags = append(n.Flags, "--test-boot-id="+boot)
			n.StartOn(disk)
			n.Append(id, boot)
		}
		n.Archive(id, "e")
		want(t, n.Read(id, 0), "a", "b", "c", "d", "third", "fourth", "e")
		stops["clean stop"](n)
		n.Start()
		want(t, n.Read(id, 0), "a", "b", "c", "d", "third", "fourth", "e")
	})
}

// A rotation while a mark waits for its manifest: the manifest is written in the
// lineage that goes on, where it is found again.
func TestD13_MarkWithoutManifestAtTheRotation(t *testing.T) {
	for _, before := range []bool{false, true} { // is something archived before
		t.Run(fmt.Sprint(before), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { markWithoutManifest(t, before) })
		})
	}
}

func markWithoutManifest(t *testing.T, before bool) {
	r := newRecorder(t)
	r.keep = true
	n := r.start(small().WithFlags("--fsync=periodic", segmentsOnly))
	id := n.Create("logs/app")
	n.Append(id, "a")
	if before {
		n.Archive(id, "b")
	}
	r.record(true)
	n.Archive(id, "c")
	pictures := r.pictures()
	n.Kill()
	for i, p := range pictures {
		if testing.Short() && i%3 != 0 {
			continue
		}
		n := p.start(t, small().WithFlags("--fsync=periodic", segmentsOnly, "--test-boot-id=another"))
		got := n.Read(id, 0)
		if len(got) < 1 || got[0] != "a" {
			t.Fatalf("before %s: read %q", p.before, got)
		}
		// The mark gets its manifest, what it covers leaves the log, and is found.
		n.Cluster().Eventually("every mark's manifest", func() bool {
			d, err := n.Broker.Describe(n.Cluster().Context(), id)
			return err == nil && d.Copy.Serving && d.Copy.Marks == 0
		})
		stops["clean stop"](n)
		n.Start()
		want(t, n.Read(id, 0), got...)
		for _, v := range []string{"d", "e"} {
			n.Archive(id, v)
			got = append(got, v)
			stops["clean stop"](n)
			n.Start()
			want(t, n.Read(id, 0), got...)
		}
		n.Kill()
	}
}

// A broken log is a stranger's: it waits, and goes on from the bucket on an
// operator's word. The other shards of the directory are not concerned.
//
// Rows: D13, E28
func TestD13_BrokenCopyIsAbandoned(t *testing.T) {
	for _, archived := range [][]string{{"archived"}, {}} {
		t.Run(fmt.Sprintf("archived %q", archived), func(t *testing.T) {
			c := nodetest.Start(t, nodetest.Options{})
			n := c.Nodes[0]
			id, other := n.Create("logs/app"), n.Create("logs/other")
			source := broker.FromNothing
			for _, v := range archived {
				n.Archive(id, v)
				source = broker.FromBucket
			}
			n.Append(id, "a rotten record")
			n.Append(other, "well")
			// The checkpoint says where the entries are. A graceful stop would also archive them.
			c.Must(n.Broker.Checkpoint(c.Context()))
			n.Kill()
			rot(t, n.Disk, "a rotten record")
			n.Start()
			want(t, n.Read(other, 0), "well")
			_, err := send(n, id, nodetest.Batch(producer(1).p, "x"))
			if !broker.Waits(err) {
				t.Fatalf("append to a broken shard: %v", err)
			}
			if ailing := n.Broker.Ailing(); len(ailing) != 1 || ailing[id] == nil {
				t.Errorf("what ails is %v", ailing)
			}
			self, _ := n.Broker.Identity()
			done, err := n.Broker.Abandon(c.Context(), id, []meta.StorageID{self.Storage}, false)
			if err != nil || done.Source != source || int(done.Next) != len(archived) {
				t.Fatalf("abandoned %+v, %v", done, err)
			}
			all := append(archived, "new")
			n.Append(id, "new")
			want(t, n.Read(id, 0), all...)
			if ailing := n.Broker.Ailing(); len(ailing) != 0 {
				t.Errorf("after the abandon %v ails", ailing)
			}
			stops["clean stop"](n)
			n.Start()
			want(t, n.Read(id, 0), all...)
			want(t, n.Read(other, 0), "well")
		})
	}
}

// An older catalog under a running broker that promised later epochs: it is overtaken, and
// nothing that was written since is lost. A start would refuse that catalog.
//
// Rows: E17, N2
func TestE17_OlderCatalogIsOvertaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kv := memkv.New(memkv.Options{})
		c := nodetest.Start(t, nodetest.Options{KV: kv, Tune: brokertest.Mutated(broker.Twins{TrustRewound: true})})
		n := c.Nodes[0]
		id := n.Create("logs/app")
		n.Append(id, "0")
		older := kv.Backup()
		all := []string{"0"}
		for range 4 {
			stops["clean stop"](n)
			n.Start()
			all = append(all, "more")
			n.Append(id, "more")
		}
		stops["clean stop"](n)
		n.Start()
		kv.Rewind(older)
		c.Eventually("the broker sees the registration of its first start", func() bool {
			row, _ := n.Broker.Registry().Find(n.ID)
			_, boot := n.Broker.Identity()
			return row.Boot != boot
		})
		c.Nodes.Append(id, "after")
		want(t, n.Read(id, 0), append(all, "after")...)
		if row := state(t, n, id); row.Epoch > 20 {
			t.Errorf("epoch = %d, want only a few more than the starts of the broker", row.Epoch)
		}
	})
}

// duplicate adds a machine with a broker's name and a copy of its disk, and does not start it.
func duplicate(n *nodetest.Node, disk *vfstest.Mem) *nodetest.Node {
	other := n.Cluster().NewNode()
	other.ID = n.ID
	other.SetDisk(disk)
	return other
}
