package group

import (
	"errors"
	"strings"
	"testing"

	"github.com/varve-io/varve/meta"
)

func TestAGrowthBeyondTheLimitStopsOnlyTheMembersOfThatStream(t *testing.T) {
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
	wantRefusal := func(call func(string) (Assignment, error)) {
		t.Helper()
		if _, err := call("a"); !errors.Is(err, meta.ErrInvalid) || !strings.Contains(err.Error(), "4097 shards, and the maximum is 4096") {
			t.Fatalf("the member of the grown stream got %v, want an error that names the limit", err)
		}
		if err := c.Leave(t.Context(), Caller{name, "a", []string{"a"}}); err != nil {
			t.Fatal(err)
		}
	}
	wantShards(join, "a", 1)
	wantShards(join, "b", maxShards-2)
	w.streams["a"] = StreamState{"a", 1, 2}
	wantShards(beat, "a", 2)

	w.streams["a"] = StreamState{"a", 1, 3}
	wantRefusal(beat)
	wantRefusal(join)
	wantShards(beat, "b", maxShards-2)

	// The advice is to delete the group in another stream.
	if err := c.Leave(t.Context(), Caller{name, "b", []string{"b"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.partition(name).step(t.Context(), name, true, func(m *machine) (*Group, error) { return m.forget(name, []string{"b"}) }); err != nil {
		t.Fatal(err)
	}
	wantShards(join, "a", 3)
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
