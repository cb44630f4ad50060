package group

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
)

// calmWorld returns a world without faults, and a group in its partition.
func calmWorld() (*world, *Coordinator, Name) {
	w := &world{rng: rand.New(rand.NewPCG(0, 0)), calm: true, log: simLog{lineage: 1}, truth: newTruth(), streams: map[string]StreamState{"a": {"a", 1, 12}}}
	w.restart(0)
	return w, w.brokers[0], Name{"n", "g6"}
}

func (w *world) joinRequest(name Name, member string) Join {
	return Join{Group: name, Member: member, Streams: []StreamState{w.streams["a"]}}
}

func TestJoinAndLeaveMoveTheFewestShards(t *testing.T) {
	w, c, name := calmWorld()
	ctx := t.Context()
	var ids []string
	// settle releases all revoked shards, and returns how many there were.
	settle := func() (moved int) {
		for _, id := range ids {
			h := Heartbeat{Caller: Caller{name, id, []string{"a"}}}
			a, err := c.Heartbeat(ctx, h)
			h.Released, moved = a.Revoked, moved+len(a.Revoked)
			if _, again := c.Heartbeat(ctx, h); err != nil || again != nil {
				t.Fatal(err, again)
			}
		}
		return moved
	}
	for i, want := range []int{0, 6, 4, 3, 2, 2} {
		ids = append(ids, fmt.Sprint("m", i))
		if _, err := c.Join(ctx, w.joinRequest(name, ids[i])); err != nil {
			t.Fatal(err)
		}
		if moved := settle(); moved != want {
			t.Errorf("member %d took %d shards from the others, want %d", i+1, moved, want)
		}
	}
	for len(ids) > 1 {
		if err := c.Leave(ctx, Caller{name, ids[0], []string{"a"}}); err != nil {
			t.Fatal(err)
		}
		if ids = ids[1:]; settle() != 0 {
			t.Errorf("a shard was revoked after a member left %d others, want none", len(ids))
		}
	}
}

// Rows: G1, G6
func TestShardsWaitForTheFormerMembersOnlyAfterAnAbandon(t *testing.T) {
	for lineage, wait := range map[meta.Lineage]time.Duration{2: time.Minute, meta.NewLineage(1, 0): 0} {
		w, c, name := calmWorld()
		old, next := w.joinRequest(name, "old"), w.joinRequest(name, "next")
		old.SessionTimeout, next.SessionTimeout = time.Minute, maxSessionTimeout
		if _, err := c.Join(t.Context(), old); err != nil {
			t.Fatal(err)
		}
		w.log.lineage = lineage
		for _, elapsed := range []time.Duration{0, time.Minute, time.Minute + time.Second} {
			w.now = time.Time{}.Add(elapsed)
			c.partitions[0].expire(t.Context(), 0)
			want := 12
			if wait > 0 && elapsed <= wait {
				want = 0
			}
			if a, err := c.Join(t.Context(), next); err != nil || len(a.Assigned) != want {
				t.Errorf("lineage %x, after %s: a new member has %d shards (error %v), want %d", lineage, elapsed, len(a.Assigned), err, want)
			}
		}
	}
}

// Rows: G6
func TestAGroupAtItsLimitJoinsAgainAfterAnAbandon(t *testing.T) {
	g := &Group{}
	var names []string
	for i := range MaxStreams {
		names = append(names, fmt.Sprintf("%03d", i))
		g.Streams = append(g.Streams, Stream{Name: names[i], Shards: make([]Slot, 1)})
	}
	for members, streams := range map[int][]string{maxMembers: names[:1], maxSubscriptions / MaxStreams: names} {
		g.Members = make([]Member, members)
		for i := range g.Members {
			g.Members[i] = Member{ID: fmt.Sprint(i), Streams: streams}
		}
		next := g.afterRewind(true)
		next.Members = append(next.Members, g.Members...)
		if err := next.checkLimits(); err != nil {
			t.Errorf("%d members join again: %v", members, err)
		}
	}
}

func TestLogStaysBounded(t *testing.T) {
	w, c, name := calmWorld()
	w.groups = []Name{name}
	for i := range 500 {
		id := fmt.Sprint("m", i)
		_, err := c.Join(t.Context(), w.joinRequest(name, id))
		if err = errors.Join(err, c.Leave(t.Context(), Caller{name, id, []string{"a"}})); err != nil {
			t.Fatal(err)
		}
		if size := len(slices.Concat(w.log.values[w.log.start:]...)); size > c.rewriteBytes || w.violation != "" {
			t.Fatalf("the log has %d bytes, want at most %d; violation %q", size, c.rewriteBytes, w.violation)
		}
	}
}

func TestRefusedJoinStoresNothing(t *testing.T) {
	w, c, name := calmWorld()
	if _, err := c.Join(t.Context(), w.joinRequest(name, "first")); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		change func(*Join)
		want   error
	}{
		{func(j *Join) { j.Member = "a b" }, meta.ErrInvalid},
		{func(j *Join) { j.Member = strings.Repeat("m", maxMemberID+1) }, meta.ErrInvalid},
		{func(j *Join) { j.Client = "a\x1b[2J" }, meta.ErrInvalid},
		{func(j *Join) { j.SessionTimeout = -time.Second }, meta.ErrInvalid},
		{func(j *Join) { j.ReleaseTimeout = 25 * time.Hour }, meta.ErrInvalid},
		{func(j *Join) { j.Streams = nil }, meta.ErrInvalid},
		{func(j *Join) { j.Streams = []StreamState{{"b", 1, maxShards}} }, meta.ErrInvalid},
		{func(j *Join) { j.Streams = []StreamState{{"a", 0, 1}} }, meta.ErrDeleted},
		{func(j *Join) { j.Member, j.Streams = "first", []StreamState{{"b", 1, 1}} }, meta.ErrExists},
		{func(j *Join) { j.Member = "first" }, nil},
	} {
		j := w.joinRequest(name, "second")
		tc.change(&j)
		if _, err := c.Join(t.Context(), j); !errors.Is(err, tc.want) || w.log.tail() != 1 {
			t.Errorf("Join(%+v) = %v with %d records stored, want %v and 1", j, err, w.log.tail(), tc.want)
		}
	}
}

func TestPauseOfTheBrokerExpiresNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, c, name := calmWorld()
		began := time.Now()
		c.now = func() time.Time { // The broker stands still for an hour, after two seconds.
			if time.Since(began) > 2*time.Second {
				return time.Now().Add(time.Hour)
			}
			return time.Now()
		}
		if _, err := c.Join(t.Context(), w.joinRequest(name, "m")); err != nil {
			t.Fatal(err)
		}
		for _, want := range []int64{1, 0} {
			ctx, cancel := context.WithTimeout(t.Context(), DefaultSessionTimeout*2/3)
			c.Run(ctx)
			cancel()
			if got := c.partitions[0].members.Load(); got != want {
				t.Fatalf("after %s the group has %d members, want %d", time.Since(began), got, want)
			}
			c.partitions[0].joined <- struct{}{}
		}
	})
}

// The records and the choice of their partition are part of format level 2.
func TestStoredFormat(t *testing.T) {
	want := record{Lineage: 1 << 32, Group: &Group{
		Name: Name{"shop", "Billing"}, Protocol: Native, Generation: 9,
		Streams: []Stream{{Name: "eu/orders", Incarnation: 1798256685705776, Shards: []Slot{{}, {Owner: "m1", Generation: 3}, {Owner: "m1", Generation: 3, Next: "m2"}}}},
		Members: []Member{{ID: "m1", Client: "host:7", Streams: []string{"eu/orders"}, Generation: 9, SessionTimeout: 15 * time.Second, ReleaseTimeout: time.Minute}},
	}}
	stored, err := os.ReadFile("testdata/level-2/record.json")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := decodeRecord(stored); err != nil || !reflect.DeepEqual(got, want) || string(want.encode())+"\n" != string(stored) {
		t.Errorf("the stored record decodes to %+v, %v, and is now encoded as %s", got, err, want.encode())
	}
	if got := []uint32{Name{"n", "g6"}.Partition(), want.Group.Name.Partition()}; !slices.Equal(got, []uint32{0, 4}) {
		t.Errorf("partitions = %v, want [0 4]", got)
	}
}

func FuzzDecodeRecord(f *testing.F) {
	stored, err := os.ReadFile("testdata/level-2/record.json")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(stored)
	f.Add(classicSample().encode())
	f.Add([]byte(`{"lineage":1,"group":{"members":[{"id":"m","streams":["missing"]}]}}`))
	f.Fuzz(func(t *testing.T, value []byte) {
		r, err := decodeRecord(value)
		if err != nil || r.Group == nil {
			return
		}
		g := r.Group.successor(1)
		g.assign()
		for _, m := range g.Members {
			if _, ok := g.Assignment(m.ID); !ok {
				t.Errorf("member %q has no assignment", m.ID)
			}
		}
	})
}
