package catalog

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta/kvstore"
)

func FuzzScanShardAgreesWithTheGeneralDecoder(f *testing.F) {
	check := func(t testing.TB, value []byte) bool {
		got, ok := scanShard(value)
		want, err := decode(kvstore.KeyValue{Value: value}, Level, func(w *shardWire) uint16 { return w.Level })
		if ok && (err != nil || !reflect.DeepEqual(got, want)) {
			t.Fatalf("%s: scanned %+v, want %+v (%v)", value, got, want, err)
		}
		return ok
	}
	m := memberWire{"b1", "00ff"}
	full := shardWire{1, "a/b/1/2", ShardServed, 1, 2, &baseWire{3, 4, 5, 6}, 7, &m, 1<<64 - 1, []memberWire{m, m}, 8, 1<<63 - 1, 10, nil}
	for _, w := range []shardWire{full, {Level: 1}, {Level: 1, Base: &baseWire{}}} {
		value := encode(w)
		if !check(f, value) {
			f.Fatalf("%s is left to the general decoder", value)
		}
		f.Add(value)
		for i := range value {
			check(f, value[:i])
			for _, c := range []byte("09\"\\,}- \xff") {
				check(f, slices.Insert(bytes.Clone(value), i, c))
				check(f, slices.Replace(bytes.Clone(value), i, i+1, c))
			}
		}
	}
	f.Fuzz(func(t *testing.T, value []byte) { check(t, value) })
}
