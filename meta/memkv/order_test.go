package memkv

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestOrderAgreesWithSorting(t *testing.T) {
	var o order
	var all []string
	for i, n := range rand.New(rand.NewPCG(1, 2)).Perm(3*maxRecent + 100) {
		key := fmt.Sprint(n)
		o.add(key)
		if all = append(all, key); i%97 != 0 {
			continue
		}
		slices.Sort(all)
		for _, c := range [][2]string{{"", ""}, {"1", ""}, {"2", "25"}, {"3", "1"}, {"1", "2"}, {key, key}, {"x", ""}} {
			want := slices.DeleteFunc(slices.Clone(all), func(k string) bool { return !strings.HasPrefix(k, c[0]) || k < c[1] })
			if got := slices.Collect(o.keys(c[0], c[1])); !slices.Equal(got, want) {
				t.Fatalf("of %d keys, those with prefix %q from %q = %v, want %v", i+1, c[0], c[1], got, want)
			}
		}
	}
}
