package batch

import (
	"math"
	"reflect"
	"slices"
	"testing"
)

// twins checks that plain takes nothing, or just what record takes; it reports which.
func twins(t *testing.T, b []byte, first, latest int64, index int) bool {
	info := &Info{BaseOffset: 7, FirstTime: first, MaxTime: latest}
	fast, slow := scanner{buf: b}, scanner{buf: b}
	got, want := Record{Key: []byte("of the one before"), Headers: []Header{{}}}, Record{}
	if !fast.plain(&got, info, index) {
		if len(fast.buf) != len(b) || fast.bad != "" {
			t.Fatalf("%.40x: declined, but touched", b)
		}
		return false
	}
	slow.record(&want, info, index, true)
	if slow.bad != "" || len(fast.buf) != len(slow.buf) || !reflect.DeepEqual(got, want) || cap(got.Key) != len(got.Key) || cap(got.Value) != len(got.Value) {
		t.Fatalf("%.40x at %d: got %+v, want %+v %s", b, index, got, want, slow.bad)
	}
	return true
}

func encoded(r Record, index int) []byte {
	return appendRecord(nil, &r, r.Time, index, recordSize(&r, r.Time, index))
}

func TestPlainAgainstRecord(t *testing.T) {
	fields := [][]byte{nil, {}, {0}, make([]byte, 63), make([]byte, 64), make([]byte, 8192)}
	for _, key := range fields {
		for _, value := range fields {
			for _, n := range []int{0, 1, 64, 8192} { // its place, and its time
				b, at := encoded(Record{Key: key, Value: value, Time: int64(n)}, n), int64(n)
				if twins(t, b, 0, at, n) != (value != nil) {
					t.Fatalf("%.40x goes the wrong way", b)
				}
				twins(t, b, 0, at-1, n)
				twins(t, b, math.MaxInt64, math.MaxInt64, n)
				for k := range min(len(b), 14) {
					i := (k + len(b) - 2) % len(b) // the last two bytes, and the first
					twins(t, b[:i], 0, at, n)
					padded := slices.Insert(slices.Clone(b), i+1, 0)
					padded[0] += 2
					padded[i] |= 0x80
					twins(t, padded, 0, at, n)
					for range 256 {
						b[i]++
						twins(t, b, 0, at+1, n)
					}
				}
			}
		}
	}
}

func FuzzPlain(f *testing.F) {
	f.Add(encoded(Record{Value: []byte("v")}, 0), int64(5), int64(5), uint16(0))
	f.Add(encoded(Record{Key: []byte("k"), Value: make([]byte, 70), Time: 100}, 100), int64(-5), int64(200), uint16(100))
	f.Add(encoded(Record{Value: []byte{}, Headers: []Header{{Value: []byte{}}}}, 1), int64(0), int64(0), uint16(1))
	f.Fuzz(func(t *testing.T, b []byte, first, latest int64, index uint16) {
		twins(t, b, first, latest, int(index))
	})
}
