package etcdkv

import "testing"

func TestOnlyASteadyFileThatIsHalfFreeIsRewritten(t *testing.T) {
	for name, test := range map[string]struct {
		size, used, growth int64 // In MiB.
		want               int   // Rewrites in six observations.
	}{
		"half free":       {1000, 300, 0, 1},
		"mostly in use":   {1000, 600, 0, 0},
		"small":           {100, 1, 0, 0},
		"growing again":   {1000, 300, 20, 0},
		"still shrinking": {1000, 300, -20, 0},
	} {
		var f sparseFile
		rewrites := 0
		for i := range int64(6) {
			if f.due(test.size<<20, (test.used+i*test.growth)<<20) {
				rewrites++
			}
		}
		if rewrites != test.want {
			t.Errorf("%s: %d rewrites, want %d", name, rewrites, test.want)
		}
	}
}
