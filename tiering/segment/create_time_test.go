package segment

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// timedObject returns a segment with a batch for each create time, two in each block.
func timedObject(t testing.TB, o Options, times ...int64) []byte {
	t.Helper()
	var entries []entry.Entry
	for i, created := range times {
		e := batch(meta.LSN(i+1), meta.Offset(i), 1, 100, 2, 0)
		binary.BigEndian.PutUint64(e.Payload[kafkaMaxTimeAt:], uint64(created))
		entries = append(entries, e)
	}
	o.BlockSize = 2 * entries[0].Size()
	object, _ := write(t, identity(1, 10), entries, []byte("state"), o)
	return object
}

func timedSamples(t testing.TB) map[string][]byte {
	compaction := &Compaction{NextOffset: 9, FirstTime: 100, LastTime: 100, FirstEpoch: 2, LastEpoch: 2, Mark: 11, Horizon: 12}
	return map[string][]byte{
		"create-times.hex":           timedObject(t, Options{CreateTimes: true}, 70, 30, -5, -1, 50),
		"create-times-compacted.hex": timedObject(t, Options{CreateTimes: true, Compaction: compaction}, 70, 30, -5, -1, 50),
	}
}

func TestTheIndexHasTheLargestCreateTimeOfEachBlock(t *testing.T) {
	for name, written := range timedSamples(t) {
		object := golden.File(t, 2, name, written)
		report, err := Inspect(bytes.NewReader(object), int64(len(object)))
		if err != nil || len(report.Faults) > 0 {
			t.Fatalf("inspecting %s = %+v, %v, want no fault", name, report, err)
		}
		if got, want := report.Index.CreateTimes, []int64{70, -1, 50}; !slices.Equal(got, want) {
			t.Errorf("create times of %s = %v, want %v", name, got, want)
		}
	}
}

func TestASegmentOfOneBlockKeepsTheFirstFormat(t *testing.T) {
	if !bytes.Equal(timedObject(t, Options{CreateTimes: true}, 7, 3), timedObject(t, Options{}, 7, 3)) {
		t.Error("the option CreateTimes changed a segment of one block")
	}
}

func TestInspectFindsAWrongCreateTime(t *testing.T) {
	object := timedObject(t, Options{CreateTimes: true}, 70, 30, 50)
	x, err := ParseTail(object, int64(len(object)))
	if err != nil {
		t.Fatal(err)
	}
	x.CreateTimes[1]--
	at := x.StateAt + int64(x.StateLen)
	object = append(object[:at], x.encode(at)...)
	report, err := Inspect(bytes.NewReader(object), int64(len(object)))
	if err != nil || len(report.Faults) != 1 || !errors.Is(report.Faults[0], meta.ErrCorrupt) {
		t.Errorf("Inspect = %+v, %v, want one corruption", report, err)
	}
}

// FuzzIndexWithCreateTimes reaches the decoder behind the checksums.
func FuzzIndexWithCreateTimes(f *testing.F) {
	for _, object := range timedSamples(f) {
		x, err := ParseTail(object, int64(len(object)))
		if err != nil {
			f.Fatal(err)
		}
		f.Add(object[x.StateAt+int64(x.StateLen):len(object)-FooterSize], x.StateAt, x.headerLen, x.Compaction != nil)
	}
	f.Fuzz(func(t *testing.T, body []byte, stateAt int64, headerLen uint32, compacted bool) {
		x := &Index{StateAt: stateAt, headerLen: headerLen, CreateTimes: []int64{}}
		if compacted {
			x.Compaction = new(Compaction)
		}
		if x.decode(body, 1) != nil || x.validate() != nil {
			return
		}
		if again := x.encode(stateAt); len(x.CreateTimes) != len(x.Blocks) || !bytes.Equal(again[:len(again)-FooterSize], body) {
			t.Fatalf("an index of %d blocks and %d create times is not encoded as it was read", len(x.Blocks), len(x.CreateTimes))
		}
	})
}
