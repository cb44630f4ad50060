package workload

import (
	"encoding/json"
	"math"
	"math/rand/v2"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func resolved(text []byte) (Workload, error) {
	w, err := Parse(text)
	if err != nil {
		return w, err
	}
	return w.Resolve()
}

func TestExamplesAreValidAndSurviveAReport(t *testing.T) {
	for _, name := range Examples() {
		w, err := Open(name)
		if err == nil {
			w, err = w.Resolve()
		}
		if err != nil || w.Name != name || w.Description == "" {
			t.Fatalf("%s: %+v: %v", name, w, err)
		}
		asYAML, _ := w.YAML()
		asJSON, _ := json.Marshal(w)
		for _, text := range [][]byte{[]byte(asYAML), asJSON} {
			again, err := resolved(text)
			if diff := cmp.Diff(w, again); err != nil || diff != "" {
				t.Errorf("%s: %v\n%s", text, err, diff)
			}
		}
	}
}

func TestMistakesAreNamed(t *testing.T) {
	const good = "duration: 10s\nloads: [{producers: 1}]\n"
	load := func(fields string) string { return "duration: 10s\nloads: [{producers: 1, " + fields + "}]" }
	for _, c := range [][2]string{
		{"", "empty"},
		{"duration: 10s", "no loads"},
		{"duration: 10", "line 1"},
		{good + "---\n" + good, "more than one document"},
		{good + "warm_up: 1s", "line 3: field warm_up not found"},
		{good + "history: true", "give load load-1 a rate"},
		{"loads: [{producers: 1}]", "need one end"},
		{"loads: [{consumers: 1}]", "does nothing"},
		{load("records: 5"), "need one end"},
		{load("size: 8"), "size is 8: want 32 to"},
		{load("size: huge"), `line 2: "huge" is not a size`},
		{load("size: {min: 100, most: 200}"), "field most not found"},
		{load("size: {min: 100, max: 50}"), "size.max is 50"},
		{load("rate: .nan"), "rate is NaN"},
		{load("rate: 1e6") + "\nhistory: true", "lower the rate"},
		{load("ack: all"), "want one of [none leader quorum archive]"},
		{load("name: A/b"), "lower-case"},
		{load("streams: 10000, in_flight: 10000"), "of all producers together"},
		{good + "faults: [{kind: flood, for: 1s}]", `kind is "flood"`},
		{good + "faults: [{kind: kill, at: 9s, for: 2s}]", "within the duration"},
		{good + "faults: [{kind: kill, for: 1s, nodes: [2]}]", "want 1 to 1"},
		{good + "faults: [{kind: partition, for: 1s}]", "two sides"},
		{good + "faults: [{kind: clock-jump, for: 1s}]", "needs a jump"},
		{good + "faults: [{kind: store-gone, for: 1s}]\ncluster: {store: dir}", "set cluster.store"},
		{good + "faults: [{kind: kill, for: 2s}, {kind: pause, at: 1s, for: 2s}]", "at the same time"},
	} {
		if _, err := resolved([]byte(c[0])); err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%q: got %v, want %q in it", c[0], err, c[1])
		}
	}
}

func TestSizesKeepTheirRangeAndMean(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, s := range []Size{Fixed(100), {Min: 64, Max: 8192}, {Min: 64, Max: 8192, Distribution: "log-uniform"}} {
		sum := Bytes(0)
		for range 100_000 {
			n := Bytes(s.Draw(random))
			if sum += n; n < s.Min || n > s.Max {
				t.Fatalf("%+v drew %d", s, n)
			}
		}
		if mean := float64(sum) / 100_000; math.Abs(mean/float64(s.Mean())-1) > 0.02 {
			t.Errorf("%+v: the mean is %.0f, and said to be %d", s, mean, s.Mean())
		}
	}
}

func TestTheReferenceIsComplete(t *testing.T) {
	readme, err := os.ReadFile("../../../services/docs/benchmarks.md")
	if err != nil {
		t.Fatal(err)
	}
	names := Examples()
	for _, part := range []any{Workload{}, Load{}, Size{}, Keys{}, Cluster{}, Fault{}} {
		for field := range reflect.TypeOf(part).Fields() {
			names = append(names, strings.Split(field.Tag.Get("yaml"), ",")[0])
		}
	}
	for _, name := range names {
		if !strings.Contains(string(readme), name+"`") {
			t.Errorf("benchmarks.md does not describe %s", name)
		}
	}
	_, sample, _ := strings.Cut(string(readme), "```yaml")
	sample, _, _ = strings.Cut(sample, "```")
	if _, err := resolved([]byte(sample)); err != nil {
		t.Errorf("the sample in benchmarks.md: %v", err)
	}
}

func FuzzParse(f *testing.F) {
	for _, name := range Examples() {
		text, _ := examples.ReadFile("examples/" + name + ".yaml")
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		if w, err := resolved(text); err == nil {
			if again, err := w.Resolve(); err != nil || !cmp.Equal(w, again) {
				t.Errorf("resolving it again changes it: %v\n%s", err, cmp.Diff(w, again))
			}
		}
	})
}
