package repack

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/pack"
)

func (p *process) bucketRequests() int64 { return p.faults.Count(fault.Any) }

func TestRoundsJoinPacksAndThenCostTwoRequests(t *testing.T) {
	inWorld(t, func(w *world) {
		w.archive(8, w.create("a"), w.create("b"))
		p := w.start()
		p.run()
		time.Sleep(2*interval + time.Minute)
		w.checkAll()
		w.wantTidy()
		if root := w.root(); len(root.Packs) != 1 || root.Packs[0].Slices != 2 {
			w.Errorf("packs = %+v, want one with a slice for each shard", root.Packs)
		}
		p.faults.ResetCounts()
		time.Sleep(10 * interval)
		if all, lists := p.bucketRequests(), p.faults.Count(fault.List); all != 20 || lists != 10 {
			w.Errorf("ten rounds without work sent %d requests, of which %d listings; want 20 and 10", all, lists)
		}
		time.Sleep(2 * auditRounds * interval)
		if n := p.faults.Count(fault.Put) + p.faults.Count(fault.Delete); n > 0 {
			w.Errorf("two days without work sent %d writes, want none", n)
		}
		w.must(w.bucket.Delete(w.Context(), w.keys(pack.RootFolder)))
		time.Sleep(interval)
		w.checkAll()
		p.wantProblem("")
	})
}

func TestAClusterWithoutPacksSendsNoRequest(t *testing.T) {
	inWorld(t, func(w *world) {
		p := w.start()
		p.run()
		w.must(p.Purge(w.Context(), catalog.Purge{Stream: w.create("a").id.Stream, Incarnation: 1}))
		time.Sleep(3 * interval)
		if n := p.bucketRequests(); n > 0 || len(w.notes()) > 0 {
			w.Errorf("%d requests and the notes %v, want none", n, w.notes())
		}
	})
}

func TestRequestsDoNotFollowStreams(t *testing.T) {
	requests := func(streams int) (n int64) {
		inWorld(t, func(w *world) {
			for i := range streams {
				w.create(fmt.Sprint("s", i))
			}
			w.archive(1, w.shards...)
			p := w.start()
			p.sizes = defaultSizes()
			p.run()
			for range 9 {
				time.Sleep(interval)
				w.archive(1, w.shards...)
			}
			time.Sleep(2 * interval)
			n = p.bucketRequests()
			w.check(w.shards[0], w.shards[streams-1])
		})
		return n
	}
	if few, many := requests(20), requests(200); many > few+few/4 {
		t.Errorf("ten rounds cost %d requests for 200 streams and %d for 20, want about the same", many, few)
	}
}

func TestOnlyTheElectedBrokerRunsRounds(t *testing.T) {
	inWorld(t, func(w *world) {
		w.archive(1, w.create("a"))
		p, electedAt := w.start(), time.Now().Add(3*interval)
		p.opts.Elected = func(context.Context) (bool, error) { return time.Now().After(electedAt), nil }
		p.run()
		time.Sleep(3 * interval)
		if n := p.bucketRequests(); n > 0 {
			w.Fatalf("a broker that is not elected sent %d requests, want none", n)
		}
		time.Sleep(interval / 5)
		if root := w.root(); root.Number != 2 {
			w.Errorf("root %d is the newest soon after the election, want 2", root.Number)
		}
	})
}

func TestWaitingPacksStartARoundEarly(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.create("a")
		w.archive(1, a)
		p := w.start()
		p.run()
		time.Sleep(time.Minute)
		before := w.root().Number
		for i := range backlogRound {
			if i == backlogRound-1 {
				if time.Sleep(time.Minute); w.root().Number != before {
					w.Fatalf("a round began with %d waiting packs", i)
				}
			}
			w.archive(1, a)
			p.Uploaded()
		}
		time.Sleep(time.Minute)
		if root := w.root(); root.Number != before+1 || len(root.Packs) > 2 {
			w.Errorf("root %d has %d packs, want root %d with at most 2", root.Number, len(root.Packs), before+1)
		}
		w.checkAll()
	})
}

// Rows: S4
func TestABacklogRaisesAnAlarmAndThenDivertsSmallTails(t *testing.T) {
	inWorld(t, func(w *world) {
		w.must(w.leader.PackIndex().Prepare(w.Context()))
		p := w.start()
		p.opts.Elected = func(context.Context) (bool, error) { return false, nil }
		p.run()
		var keys []string
		grow := func(to int) {
			for len(keys) < to {
				keys = append(keys, pack.Key{Generation: 1, Kind: pack.Uploaded, Number: uint64(len(keys))}.String())
				w.put(keys[len(keys)-1], nil) // Only the listing matters.
			}
			for range countEvery {
				p.Uploaded()
			}
			time.Sleep(time.Second)
		}
		grow(backlogAlarm)
		if p.wantProblem("4096 packs wait"); p.Backlogged() {
			w.Error("small tails are diverted at the alarm, want that only at the limit")
		}
		if grow(backlogLimit); !p.Backlogged() {
			w.Error("small tails are not diverted at the limit")
		}
		root := &pack.Root{Generation: 1, Number: 2}
		for _, key := range keys {
			k, _ := pack.ParseKey(key)
			root.Packs = append(root.Packs, pack.Ref{Key: k})
		}
		w.must(w.leader.PackIndex().PutRoot(w.Context(), root))
		time.Sleep(interval / 5)
		if p.wantProblem(""); p.Backlogged() {
			w.Error("small tails are still diverted after the packs were indexed")
		}
	})
}

// Rows: S15
func TestTheRootAndTheMarkerPrecedeTheFirstPack(t *testing.T) {
	inWorld(t, func(w *world) {
		faults := fault.New(staleBucket{w.bucket, w})
		first, late := w.store(faults), w.store(faults)
		marker, root := tiering.MarkerKey(1), pack.RootID{Generation: 1, Number: 1}
		for _, refused := range []string{root.String(), marker} {
			allow := faults.Inject(fault.Fault{Op: fault.Put, Key: refused, Times: -1})
			ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
			if err := first.PackIndex().Prepare(ctx); err == nil || first.Ownership().HasPacks() || len(w.keys(marker)) > 0 {
				w.Fatalf("without %s: error %v and markers %v, want an error and no marker", refused, err, w.keys(marker))
			}
			cancel()
			allow()
		}
		w.must(first.PackIndex().Prepare(w.Context()))
		w.archive(1, w.create("a"))
		w.start().converge()
		// A broker that has not seen the marker, and whose listing is stale, leaves root 1 deleted.
		w.omit(pack.RootFolder)
		w.must(late.PackIndex().Prepare(w.Context()))
		w.wantTidy()
		faults.ResetCounts()
		if w.must(late.PackIndex().Prepare(w.Context())); faults.Count(fault.Any) > 0 {
			w.Errorf("a repeated call sent %d requests, want none", faults.Count(fault.Any))
		}
	})
}

func TestUnchangedPartsAreNotWrittenAgain(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b, c := w.create("a"), w.create("b"), w.create("c")
		w.archive(1, a, b, c)
		p := w.start()
		p.converge()
		next := w.root()
		p.sizes = defaultSizes()
		w.archive(1, w.create("bb"))
		p.converge()
		if got := w.root().Parts; len(got) != 3 || got[0] != next.Parts[0] || got[1] == next.Parts[1] || got[2] != next.Parts[2] {
			w.Errorf("parts = %+v, want %+v with only the second replaced", got, next.Parts)
		}
		w.checkAll()
		w.wantTidy()
	})
}

// abandon continues a shard from its newest mark in the next lineage, while the old one goes on.
func (w *world) abandon(s *shard) (old *shard) {
	w.Helper()
	self := meta.Member{Broker: "a", Storage: meta.StorageID{1}}
	row, err := w.catalog.Shard(w.Context(), s.id)
	w.must(err)
	row, err = w.catalog.Shards().Grant(w.Context(), row, self, 1, []meta.Member{self})
	w.must(err)
	root, err := w.catalog.Packs().Root(w.Context())
	w.must(err)
	base := catalog.Base{Through: s.last.Mark - 1, Lineage: s.last.Lineage, Mark: s.last.Mark, Next: s.next}
	row, err = w.catalog.Shards().Abandon(w.Context(), row, catalog.Abandonment{Survivor: self, Boot: 1, Base: base, Root: &root, Continues: base})
	w.must(err)
	before := *s
	s.lineage = row.Lineage
	return &before
}

// Rows: S11
func TestACutKeepsItsMarkWhileTheOldLineageTrims(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.create("a"), w.create("b")
		w.archive(3, a, b)
		p := w.start()
		p.converge()
		old := w.abandon(a)
		old.start = old.next
		w.archive(8, old, b)
		p.converge()
		if cuts, err := w.catalog.Packs().Cuts(w.Context()); err != nil || len(cuts) > 0 {
			w.Errorf("cuts in the catalog = %v, %v; want none", cuts, err)
		}
		w.checkAll()
		w.archive(8, a, b)
		w.start().converge()
		w.checkAll()
		w.wantTidy()
	})
}

func TestTheCutOfADeletedStreamLeavesTheCatalog(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.create("a"), w.create("b")
		w.archive(1, a, b)
		p := w.start()
		p.converge()
		w.abandon(a)
		w.delete(a, false)
		p.converge()
		before := w.root().Number
		if p.converge(); w.root().Number != before {
			w.Errorf("rounds without work went from root %d to %d", before, w.root().Number)
		}
	})
}

// Rows: S11
func TestNothingIsDroppedWhileTheSnapshotsAreNotKnown(t *testing.T) {
	inWorld(t, func(w *world) {
		packs := w.archive(8, w.create("a"))
		p := w.start()
		wantAll := func(when string) {
			p.converge()
			if got := w.root().Packs; len(got) != len(packs) || len(w.packs()) != len(packs) {
				w.Fatalf("%s the index has %d packs and the bucket %d, want %d", when, len(got), len(w.packs()), len(packs))
			}
		}
		_, err := w.catalog.Snapshots().Begin(w.Context(), "a", 1, false)
		w.must(err)
		wantAll("while a snapshot is being taken")
		p.wantProblem("")
		w.dropSnapshots()
		w.pinsErr = errors.New("part 0 is damaged")
		wantAll("while a snapshot is damaged")
		p.wantProblem("a snapshot cannot be read")
		w.pinsErr = nil
		if p.converge(); len(w.packs()) != 1 {
			w.Errorf("packs afterwards = %v, want one", w.packs())
		}
		p.wantProblem("")
	})
}

// Rows: S9, S12
func TestAShardWithNeitherRowNorTombstoneIsKept(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.create("a")
		unowned := &shard{id: meta.ShardID{Stream: meta.StreamName{Namespace: "logs", Name: "left-out"}, Incarnation: 5}, lineage: a.lineage}
		w.archive(8, a, unowned)
		p := w.start()
		p.converge()
		w.check(a, unowned)
		if n := value(p.report.unowned); n != 1 {
			w.Errorf("unowned shards = %v, want 1", n)
		}
	})
}

func TestAStreamThatIsDeletedDuringARoundIsErasedAndNotUnowned(t *testing.T) {
	for n, reached := int64(1), true; reached && !t.Failed(); n++ {
		reached = false
		inWorld(t, func(w *world) {
			kept, deleted := w.create("kept"), w.create("deleted")
			w.archive(1, kept, deleted)
			p := w.start()
			p.at(n, func() {
				reached = true
				w.delete(deleted, true)
				w.create("deleted")
			})
			w.must(p.Round(w.Context()))
			if p.before.Store(nil); !reached {
				return
			}
			if got := value(p.report.unowned); got != 0 {
				w.Errorf("deleted before request %d: unowned shards = %v, want 0", n, got)
			}
			p.converge()
			w.check(kept)
			w.wantErased(deleted)
		})
	}
}

// Rows: S8
func TestAClusterThatLostItsClaimDeletesNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		w.archive(8, w.create("a"))
		p := w.start()
		w.must(p.Round(w.Context()))
		before := w.keys(pack.Folder)
		other, err := tiering.New(tiering.Options{Bucket: w.bucket, Cluster: meta.ClusterID{2}})
		w.must(err)
		defer func() { _ = other.Close() }()
		_, err = other.Ownership().Claim(w.Context(), tiering.ClaimOptions{Level: 2, Takeover: true})
		w.must(err)
		if err := p.cycle(w.Context()); !errors.Is(err, meta.ErrForeign) {
			w.Errorf("a round after the takeover: error = %v, want a lost claim", err)
		}
		if got := w.keys(pack.Folder); !slices.Equal(got, before) || len(w.keys(pack.RootFolder)) != 2 {
			w.Errorf("objects = %v and roots = %v, want %v and two roots", got, w.keys(pack.RootFolder), before)
		}
	})
}

// Rows: S8
func TestDeletesWaitForTheGraceAndForTheEarlierRoots(t *testing.T) {
	inWorld(t, func(w *world) {
		packs := w.archive(8, w.create("a"))
		p := w.start()
		first := pack.RootID{Generation: 1, Number: 1}.String()
		allow := p.faults.Inject(fault.Fault{Op: fault.Delete, Refuse: []string{first}, Times: -1})
		p.run()
		if time.Sleep(p.opts.Store.Grace() - time.Second); p.faults.Count(fault.Delete) > 0 || w.root().Number != 2 {
			w.Fatalf("%d deletes under root %d before the grace is over, want none under root 2", p.faults.Count(fault.Delete), w.root().Number)
		}
		time.Sleep(time.Hour)
		if p.wantProblem("cannot be deleted"); !w.exists(packs[0].Key) {
			w.Fatal("a pack was deleted before the root that leads to it")
		}
		allow()
		time.Sleep(2 * interval)
		p.wantProblem("")
		w.wantTidy()
	})
}

// Rows: S8, S9. A listing omits a middle pack, the newest pack or a root.
func TestStaleListingsLoseNothing(t *testing.T) {
	for name, omit := range map[string]func([]pack.Ref) string{
		"a middle pack":   func(packs []pack.Ref) string { return packs[4].Key.String() },
		"the newest pack": func(packs []pack.Ref) string { return packs[len(packs)-1].Key.String() },
		"rewritten packs": func([]pack.Ref) string { return "/rewritten/" },
		"index parts":     func([]pack.Ref) string { return "/index/" },
		"drafts":          func([]pack.Ref) string { return "/drafts/" },
		"roots":           func([]pack.Ref) string { return pack.RootFolder },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a, b := w.create("a"), w.create("b")
				omitted := omit(w.archive(10, a, b))
				w.omit(omitted)
				p := w.start()
				p.converge()
				w.checkAll()
				if !strings.HasSuffix(omitted, ".pack") {
					w.archive(10, a, b)
					p.converge()
					w.wantTidy()
				}
				w.omit()
				p.converge()
				w.checkAll()
				w.wantTidy()
			})
		})
	}
}
