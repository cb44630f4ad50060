package main

import (
	"strings"
	"testing"
	"testing/fstest"
)

func wantBreak(t *testing.T, name string, err error, want string) {
	t.Helper()
	if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
		t.Errorf("%s: error %v, want %q", name, err, want)
	}
}

func TestChangedJSONFieldsAreFound(t *testing.T) {
	old, err := jsonFields(`{"a":1,"b":[{"c":"x"}],"d":null}`)
	if err != nil {
		t.Fatal(err)
	}
	for later, want := range map[string]string{
		`{"a":2,"b":[{},{"c":"y"}],"d":[],"new":true}`: "",
		`{"a":"1","b":[{"c":"x"}]}`:                    "[].a changed",
		`{"a":1,"b":[{"renamed":"x"}]}`:                "[].b[].c is gone",
	} {
		fields, err := jsonFields(later)
		if err != nil {
			t.Fatal(err)
		}
		wantBreak(t, later, old.keptBy(fields), want)
	}
}

func TestChangedValuesAreFound(t *testing.T) {
	for later, want := range map[string]string{
		`{"v":[1],"revision":9,"new":1} {"v":9007199254740993}`: "",
		`{"v":[1]} {"v":9007199254740992}`:                      "[1].v changed",
		`{"v":[1,1]} {"v":9007199254740993}`:                    "[0].v changed",
		`{"v":[1]}`:                                             "[1].v is gone",
		`{"v":[1]} {"v":9007199254740993} {"v":3}`:              "documents changed",
		`plain text`: "not JSON",
	} {
		wantBreak(t, later, sameValues(`{"v":[1],"revision":1} {"v":9007199254740993}`, later, []string{"revision"}), want)
	}
}

func TestChangedMetricsAreFound(t *testing.T) {
	const old = "# TYPE a_total gauge\na_total 1\n# TYPE b gauge\nb{op=\"x,y=\\\"z\"} 1\n"
	corrected := strings.Replace(old, "a_total gauge", "a_total counter", 1)
	for later, want := range map[string]string{
		corrected + "# TYPE c gauge\nc 1\n": "",
		old:                                 "a_total changed",
		strings.Replace(corrected, "b gauge", "b counter", 1): "metric b changed",
		strings.Replace(corrected, "{op=", "{kind=", 1):       "series b changed",
		"# TYPE a_total counter\na_total 1\n":                 "metric b is gone",
	} {
		wantBreak(t, later, metricsOf(old, true).keptBy(metricsOf(later, false)), want)
	}
}

func TestChangedGoldenFilesAreFound(t *testing.T) {
	const path = "wal/testdata/level-2/entry.hex"
	release := fstest.MapFS{path: {Data: []byte("a")}, "wal/testdata/other": {}}
	for want, later := range map[string]fstest.MapFS{
		"":                {path: {Data: []byte("a")}, "wal/testdata/level-3/entry.hex": {}},
		path + " changed": {path: {Data: []byte("b")}},
		path + " is gone": {},
	} {
		wantBreak(t, "golden files", sameGoldenFiles(release, later, 2), want)
	}
	const moved = "storage/" + path
	wantBreak(t, "a move", sameGoldenFiles(release, fstest.MapFS{moved: release[path]}, 2), "")
	wantBreak(t, "a move with an edit", sameGoldenFiles(release, fstest.MapFS{moved: {}}, 2), "moved and changed")
	wantBreak(t, "a move out of the source", sameGoldenFiles(release, fstest.MapFS{".stack/" + path: release[path]}, 2), "is gone")
	wantBreak(t, "a level without files", sameGoldenFiles(release, release, 3), "no golden file")
}

func TestChangedFlagsAreFound(t *testing.T) {
	const help = "Usage:\n  varve x\n\nFlags:\n  -j, --json            print JSON\n      --wait duration   how long (at most) (default 30s)\n"
	flags := func(help string) surface {
		s := surface{}
		addFlags(s, "x", help)
		return s
	}
	for _, c := range []struct{ from, to, want string }{
		{"how long (at most)", "reworded", ""},
		{"--wait ", "--delay ", "--wait is gone"},
		{"30s", "10s", "--wait changed"},
		{"duration", "int", "--wait changed"},
		{"-j,", "   ", "-j is gone"},
	} {
		wantBreak(t, c.from, flags(help).keptBy(flags(strings.Replace(help, c.from, c.to, 1))), c.want)
	}
}
