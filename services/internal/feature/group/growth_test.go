package group

import (
	"bytes"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestAGrowthBeyondTheLimitStopsNoMember(t *testing.T) {
	w, c, name := calmWorld()
	w.streams = map[string]StreamState{"a": {"a", 1, 1}, "b": {"b", 1, maxShards - 2}}
	// Each member is named after its stream.
	join := func(s string) (Assignment, error) {
		return c.Join(t.Context(), Join{Group: name, Member: s, Streams: []StreamState{w.streams[s]}})
	}
	beat := func(s string) (Assignment, error) {
		return c.Heartbeat(t.Context(), Heartbeat{Caller: Caller{name, s, []string{s}}})
	}
	wantShards := func(call func(string) (Assignment, error), s string, want int) {
		t.Helper()
		if a, err := call(s); err != nil || len(a.Assigned) != want {
			t.Fatalf("the member of %s has %d shards (error %v), want %d", s, len(a.Assigned), err, want)
		}
	}
	wantShards(join, "a", 1)
	wantShards(join, "b", maxShards-2)
	w.streams["a"] = StreamState{"a", 1, 2}
	wantShards(beat, "a", 2)

	w.streams["a"] = StreamState{"a", 1, 3}
	var log bytes.Buffer
	c.opts.Logger = slog.New(slog.NewTextHandler(&log, nil))
	wantShards(beat, "a", 2)
	if err := c.Leave(t.Context(), Caller{name, "a", []string{"a"}}); err != nil {
		t.Fatal(err)
	}
	wantShards(join, "a", 2)
	wantShards(beat, "a", 2)
	if strings.Count(log.String(), "first=a") != 1 {
		t.Errorf("the log has %q, want one warning that names the stream", &log)
	}
	wantShards(beat, "b", maxShards-2)

	// The advice is to delete the group in another stream.
	if err := c.Leave(t.Context(), Caller{name, "b", []string{"b"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.partition(name).step(t.Context(), name, true, func(m *machine) (*Group, error) { return m.forget(name, []string{"b"}) }); err != nil {
		t.Fatal(err)
	}
	wantShards(beat, "a", 3)
}

func TestAPatternBeyondTheLimitKeepsWhatItHas(t *testing.T) {
	for _, shards := range []uint32{1, 64} {
		w, c, name := calmWorld()
		var log bytes.Buffer
		c.opts.Logger, w.streams = slog.New(slog.NewTextHandler(&log, nil)), map[string]StreamState{}
		for i := range maxShards / shards {
			w.streams[fmt.Sprint("t", i)] = StreamState{fmt.Sprint("t", i), 1, shards}
		}
		b := Beat{
			Group: name, Member: "m", Guard: anyone, Pattern: new(".*"), ReleaseTimeout: time.Minute,
			Match: func(string, bool) ([]string, error) { return slices.Sorted(maps.Keys(w.streams)), nil },
			Resolve: func(names []string, _ bool) (streams []StreamState, _ error) {
				for _, name := range names {
					streams = append(streams, w.streams[name])
				}
				return streams, nil
			},
		}
		beat := func(first string, want uint32) {
			t.Helper()
			out, err := c.Beat(t.Context(), b)
			if err != nil {
				t.Fatal(err)
			}
			got := 0
			for _, h := range out.Assigned {
				got += len(h.Shards)
			}
			if got != int(want) || out.Assigned[0].Stream != first {
				t.Fatalf("the member has %d shards from %s on, want %d from %s on", got, out.Assigned[0].Stream, want, first)
			}
			b.Epoch = out.Epoch
		}
		beat("t0", maxShards)
		w.streams["new"] = StreamState{"new", 1, shards}
		beat("t0", maxShards)
		if !strings.Contains(log.String(), "streams=1 first=new") {
			t.Errorf("the log has %q, want a warning that names the new stream", &log)
		}
		w.streams["t1"] = StreamState{"t1", 1, 256}
		beat("t0", maxShards)
		b.Epoch = EpochJoin
		beat("t0", maxShards)
		delete(w.streams, "t0")
		beat("t1", maxShards-shards)
		beat("new", maxShards)
		b.Match = func(string, bool) ([]string, error) { return nil, ErrFull }
		beat("new", maxShards)
	}
}

// withNewMember returns a balanced group of many streams that one more member has just joined.
func withNewMember(streams, members int) *Group {
	g := new(Group)
	for i := range streams {
		g.Streams = append(g.Streams, Stream{Name: fmt.Sprintf("t%04d", i), Shards: []Slot{{Owner: fmt.Sprint(i % members)}}})
	}
	for i := range members + 1 {
		g.Members = append(g.Members, Member{ID: fmt.Sprint(i), Streams: g.StreamNames()})
	}
	return g
}

func TestAJoinMovesTheFewestOfManyStreams(t *testing.T) {
	g := withNewMember(1000, 3)
	g.assign()
	if moving := g.holdings(func(s *Slot) bool { return s.Next != "" }); len(moving) != 250 || len(g.Target("3")) != 250 {
		t.Errorf("%d streams move, and the new member gets %d, want 250 each", len(moving), len(g.Target("3")))
	}
}

func TestAGrowthKeepsTheRecordOfAClassicGroupWithinItsLimit(t *testing.T) {
	m, name := newMachine(1, 0, intact), Name{"n", "g"}
	m.groups[name] = &Group{Name: name, Protocol: Classic, Classic: &ClassicState{Phase: Empty}, Streams: []Stream{
		{Name: "a", Incarnation: 1, Shards: make([]Slot, 1)}, {Name: "b", Incarnation: 1, Shards: make([]Slot, maxStreamsBytes/3-100)},
	}}
	if m.observe(name, []StreamState{{"a", 1, 2}}) == nil || m.observe(name, []StreamState{{"a", 1, 256}}) != nil {
		t.Error("want a growth to be stored only if it fits")
	}
	if g := m.observe(name, []StreamState{{"a", 1, 256}, {"b", 1, 0}}); g == nil || g.shards() != 256 {
		t.Error("want a growth to use the space that a deletion frees in the same step")
	}
}
