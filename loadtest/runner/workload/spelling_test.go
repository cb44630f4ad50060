package workload

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestOrdinarySpellingsGiveTheSameWorkload(t *testing.T) {
	const clean = "name: Mine\nduration: 168h\nwarmup: 36h\nhistory: true\nloads:\n  - producers: 1\n    compression: zstd\n    in_flight: 2\n    size: 1024\n"
	want, err := Parse([]byte(clean))
	if err != nil || want.Name != "Mine" {
		t.Fatalf("Parse = %+v, %v, want a workload named Mine", want, err)
	}
	for name, text := range map[string]string{
		"CRLF":           strings.ReplaceAll(clean, "\n", "\r\n"),
		"blank lines":    strings.ReplaceAll(clean, "\n", "\n\t \n"),
		"document marks": "---\n" + clean + "---\n",
		"days":           strings.NewReplacer("168h", "7d", "36h", "1d12h").Replace(clean),
		"weeks":          strings.NewReplacer("168h", "1W", "36h", "1.5 days").Replace(clean),
		"words":          strings.NewReplacer("zstd", "ZSTD", "true", `"Yes"`).Replace(clean),
		"keys":           strings.NewReplacer("loads", "Loads", "in_flight", "in-flight").Replace(clean),
		"thousands":      strings.ReplaceAll(clean, "1024", "1,024 B"),
		"merge key":      strings.ReplaceAll(clean, "producers: 1", "<<: {Producers: 1}"),
	} {
		got, err := Parse([]byte(text))
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%s: error %v, difference (-want +got):\n%s", name, err, diff)
		}
	}
}

func TestAmbiguousSpellingsAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		"loads:\n  - preload: 1,5GiB":             `line 2: "1,5GiB" is not a size: a comma`,
		"loads:\n  - size: 1,5KiB":                "a comma may only separate thousands",
		"duration: 1,5d":                          `line 1: duration: "1,5d" is not a duration`,
		"duration: 1M":                            "not a duration",
		"history: maybe":                          "neither yes nor no",
		"loads:\n\t- producers: 1":                "indent with spaces",
		"duration: 8d1h\nloads: [{producers: 1}]": "duration is 8d1h: want 0s to 7d",
	} {
		w, err := Parse([]byte(text))
		if err == nil {
			_, err = w.Resolve()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error = %v, want it to contain %q", text, err, want)
		}
	}
}
