package table

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/varve-io/varve/meta"
)

func TestIndexAgreesWithAMap(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var x index
	model := map[string]location{}
	for step := range 60_000 {
		key := fmt.Sprint(rng.IntN(3000))
		deleting := step/10_000%2 == 1 // The index grows and shrinks in turn.
		if (rng.IntN(10) > 0) == deleting {
			x.delete([]byte(key))
			delete(model, key)
		} else {
			model[key] = location{offset: meta.Offset(step), size: rng.IntN(100), deadline: instant(rng.IntN(2) * rng.IntN(1000))}
			x.put([]byte(key), model[key])
		}
		want, present := model[key]
		if got, ok := x.get([]byte(key)); got != want || ok != present {
			t.Fatalf("step %d: get(%s) = %v, %t; want %v, %t", step, key, got, ok, want, present)
		}
		if step%500 != 0 {
			continue
		}
		start := meta.Offset(max(step-5000, 0))
		x.trim(start)
		maps.DeleteFunc(model, func(_ string, l location) bool { return l.offset < start })
		checkIndex(t, &x, model, key)
	}
}

func checkIndex(t *testing.T, x *index, model map[string]location, from string) {
	t.Helper()
	const now = 500
	var wantKeys, wantExpired, keys, expired []string
	var cost int64
	for _, key := range slices.Sorted(maps.Keys(model)) {
		if cost += keyCost([]byte(key)); key >= from {
			wantKeys = append(wantKeys, fmt.Sprint(key, model[key]))
		}
		if model[key].expired(now) {
			wantExpired = append(wantExpired, key)
		}
	}
	for key, l := range x.ascend([]byte(from)) {
		keys = append(keys, fmt.Sprint(string(key), l))
	}
	for _, key := range x.expired(now, 1<<30) {
		expired = append(expired, string(key))
	}
	if slices.Sort(expired); !slices.Equal(keys, wantKeys) || !slices.Equal(expired, wantExpired) {
		t.Fatalf("the index has the keys %v and the expired keys %v, want %v and %v", keys, expired, wantKeys, wantExpired)
	}
	if x.bytes != cost || x.count != int64(len(model)) || x.waste > cost/2+16<<10 {
		t.Fatalf("the index counts %d keys, %d bytes and %d wasted, want %d keys, %d bytes and little waste", x.count, x.bytes, x.waste, len(model), cost)
	}
}

func FuzzParsers(f *testing.F) {
	for _, seed := range []string{"", "-", "-0", "007", "9223372036854775807", "9223372036854775808", "-9223372036854775808", "18446744073709551616", "a-1-0-7", "a-1-0-7-", "aaaaaaaaaaaaaaaabbbbbbbb12"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		want, err := strconv.ParseInt(s, 10, 64)
		valid := err == nil && s[0] != '+' && len(s) <= maxCounterLen
		if got, ok := parseCounter([]byte(s)); ok != valid || ok && got != want {
			t.Errorf("parseCounter(%q) = %d, %t; want %d, %t", s, got, ok, want, valid)
		}
		if v, err := ParseVersion(s); err == nil && v.String() != s {
			t.Errorf("version %q prints as %s", s, v)
		}
		if r, ok := parseRequest([]byte(s)); ok {
			if again, _ := parseRequest(r.appendHeader(nil)); again != r {
				t.Errorf("request %q = %v, but %v after encoding", s, r, again)
			}
		}
	})
}

// The header is stored, so a later release must derive the same one from the same request.
func TestRequestHeaderIsStable(t *testing.T) {
	r := requestOf(&Op{Kind: Add, Key: []byte("k"), Delta: 5, RequestID: "id", Sequence: 12})
	if got, want := string(r.appendHeader(nil)), "qmZ1UyWdw-TSpE3-fo60hNXd12"; got != want {
		t.Errorf("header = %s, want %s", got, want)
	}
}
