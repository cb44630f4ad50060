package feed

import (
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/replica"
)

func TestGoldenPosition(t *testing.T) {
	for name, floor := range map[string]meta.Offset{"position-open.hex": 900, "position-closed.hex": closed} {
		want := Position{Next: 7, Lineage: 2<<32 + 1, Archived: 800, Floor: floor}
		st := State{Stored: replica.Position{Offset: want.Next, Metadata: string(golden.File(t, 4, name, []byte(want.metadata())))}}
		if got, found := st.position(); !found || got != want {
			t.Errorf("%s = %+v, want %+v", name, got, want)
		}
	}
}

func TestGoldenPositionNames(t *testing.T) {
	row := catalog.StreamRow{Name: meta.StreamName{Namespace: "app", Name: "feeds/all"}, Incarnation: 5, Shards: 4}
	golden.File(t, 4, "position-names.txt", []byte(positionName(row.Shard(0))+"\n"+MissedPosition+"\n"))
}

func TestGoldenMissed(t *testing.T) {
	want := Missed{Deleted: 3, Removed: 4, Last: 1_800_000_000_000_000, Source: "app/chat/1"}
	if got := MissedIn(replica.Position{Metadata: string(golden.File(t, 4, "missed.hex", []byte(want.metadata())))}); got != want {
		t.Errorf("the counts are %+v, want %+v", got, want)
	}
}

func TestGoldenIdentity(t *testing.T) {
	identity := func(written entry.Header, current meta.Lineage) string {
		id := meta.ShardID{Stream: meta.StreamName{Namespace: "app", Name: "chat/1"}, Incarnation: 5, Shard: 2}
		c := newCopies(Part{Source: Source{id, current}}, false, 100)
		c.written = writtenHeader(&written)
		c.add(7, &batch.Record{Value: []byte("v")}, false)
		return string(AppendIdentity(nil, &c.records[0]))
	}
	original := entry.Header{Lineage: 1 << 32, Epoch: 2, Time: 1_800_000_000_000_000}
	want := identity(original, 1<<32)
	golden.File(t, 5, "identity.txt", []byte(want+"\n"))
	if got := identity(original, 2<<32); got != want {
		t.Errorf("a copy in a later lineage has the identity %q, want %q", got, want)
	}
	deposed, restored := original, original
	deposed.Epoch--
	restored.Lineage++
	if identity(deposed, 2<<32) == want || identity(restored, 2<<32) == want {
		t.Error("a record of another epoch or lineage has the same identity")
	}
}

func TestGoldenHold(t *testing.T) {
	const until = 1_800_000_000_000_000
	stored := golden.File(t, 5, "hold.hex", appendNumbers([]byte(HoldPosition), until))
	if got := HeldUntil(replica.Position{Metadata: string(stored[len(HoldPosition):])}); got != until {
		t.Errorf("the hold ends at %d, want %d", got, meta.Micros(until))
	}
}
