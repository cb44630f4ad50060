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
