package entry

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
)

func groupSamples() (stamped, queue GroupPayload, progress QueuePayload) {
	settings := QueueSettings{LeaseMillis: 30_000, MaxAttempts: 5, MaxUnfinished: 10_000}
	return GroupPayload{Group: "mailer", Offset: 7, Time: 1e15, Stamp: Stamp{1 << 32, 9}, LeaderEpoch: 3, Metadata: "note"},
		GroupPayload{Group: "workers", Offset: 2, Queue: settings},
		QueuePayload{Group: "workers", Settings: settings, Ranges: []Range{{2, 3, 1, 1e15}, {3, 300, Done, 0}, {1 << 40, 1<<40 + 1, 4, 0}}}
}

func TestGroupEntriesMatchTheirGoldenFiles(t *testing.T) {
	stamped, queue, progress := groupSamples()
	for name, want := range map[string]interface{ AppendTo([]byte) []byte }{"group": &stamped, "group-queue": &queue, "queue": &progress} {
		e := Entry{Header: Header{Kind: Group, Level: Level, Lineage: 1 << 32, Epoch: 2, LSN: 5, Offset: 400, Time: 1e15}, Payload: want.AppendTo(nil)}
		if name == "queue" {
			e.Kind = Queue
		}
		e, _, err := Decode(golden.File(t, 2, "entry-"+name+".hex", e.Append(nil)))
		if err != nil {
			t.Fatal(err)
		}
		var got any
		if e.Kind == Queue {
			p, failed := DecodeQueue(e.Payload)
			got, err = &p, failed
		} else {
			p, failed := DecodeGroup(e.Payload)
			got, err = &p, failed
		}
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s decodes to %+v, %v, want %+v", name, got, err, want)
		}
	}
}

func FuzzDecodeGroupPayloads(f *testing.F) {
	stamped, queue, progress := groupSamples()
	f.Add(stamped.AppendTo(nil))
	f.Add(queue.AppendTo(nil))
	f.Add(progress.AppendTo(nil))
	progress.Settings.Options.Paused = true
	progress.Schedule = &ScheduleChange{Schedule: Schedule{1, Due{5, 3}, []Span{{2, 9, 4, 6}}}, Deferred: []Range{{2, 9, Done, 0}}}
	f.Add(progress.AppendTo(nil))
	f.Add(new(sequencedSample()).AppendTo(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if p, err := DecodeGroup(b); err == nil && !bytes.Equal(p.AppendTo(nil), b) {
			t.Errorf("%+v does not encode to the bytes that it was decoded from", p)
		}
		if p, err := DecodeQueue(b); err == nil && !bytes.Equal(p.AppendTo(nil), b) {
			t.Errorf("%+v does not encode to the bytes that it was decoded from", p)
		}
	})
}

func sequencedSample() GroupPayload {
	return GroupPayload{Group: "Mailer", Offset: 7, Stamp: Stamp{1 << 32, 9}, LeaderEpoch: 3, Metadata: "note", Sequence: 5, Ahead: 1000}
}

func TestSequencedGroupEntryMatchesItsGoldenFile(t *testing.T) {
	want := sequencedSample()
	if got, err := DecodeGroup(golden.File(t, 2, "payload-group-sequenced.hex", want.AppendTo(nil))); err != nil || got != want {
		t.Errorf("the payload decodes to %+v, %v, want %+v", got, err, want)
	}
	for name, change := range map[string]func(*GroupPayload){
		"no stamp":              func(p *GroupPayload) { p.Stamp = Stamp{} },
		"ahead of nothing":      func(p *GroupPayload) { p.Unset, p.Offset = true, 0 },
		"ahead at the offset":   func(p *GroupPayload) { p.Ahead = p.Offset },
		"ahead beyond the most": func(p *GroupPayload) { p.Ahead = 1 << 63 },
	} {
		bad := want
		change(&bad)
		if _, err := DecodeGroup(bad.AppendTo(nil)); err == nil {
			t.Errorf("a payload with %s is accepted", name)
		}
	}
}
