package plan

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

func rootID(generation uint32, number uint64) pack.RootID {
	return pack.RootID{Generation: generation, Number: number}
}

func among(ids ...pack.RootID) Exists {
	return func(id pack.RootID) (bool, error) { return slices.Contains(ids, id), nil }
}

var errRequest = errors.New("the request failed")

func failing(pack.RootID) (bool, error) { return false, errRequest }

// Rows: S15
func TestNewestRoot(t *testing.T) {
	first := []pack.RootID{rootID(1, 1)}
	for _, c := range []struct {
		name    string
		listed  []pack.RootID
		markers []uint32
		exists  Exists
		want    pack.RootID
		err     error
	}{
		{name: "no shared objects", exists: failing},
		{name: "later roots are not listed", listed: first, markers: []uint32{1}, exists: among(rootID(1, 1), rootID(1, 2), rootID(1, 3)), want: rootID(1, 3)},
		{name: "a root without a marker", listed: []pack.RootID{rootID(2, 1), rootID(1, 9)}, markers: []uint32{1}, exists: among(rootID(2, 1)), want: rootID(2, 1)},
		{name: "a marker without a root", listed: first, markers: []uint32{2, 1}, exists: among(first...), err: meta.ErrUnavailable},
		{name: "the listed root is deleted", listed: first, exists: among(rootID(1, 3)), err: meta.ErrUnavailable},
		{name: "a request fails", listed: first, exists: failing, err: errRequest},
	} {
		if got, err := NewestRoot(c.listed, c.markers, c.exists); got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: got %v, %v, want %v, %v", c.name, got, err, c.want, c.err)
		}
	}
}

// Rows: S8
func TestDeletionsAreOrdered(t *testing.T) {
	upload, draft := pack.Key{Generation: 1, Kind: pack.Uploaded}, pack.Key{Generation: 1, Kind: pack.Draft}
	r := &pack.Root{Generation: 1, Number: 4, Delete: []pack.Key{upload, draft}}
	got, err := Deletions(r, among(rootID(1, 2), rootID(1, 3), rootID(1, 4)))
	want := [][]string{{draft.String()}, {rootID(1, 2).String()}, {rootID(1, 3).String()}, {upload.String()}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	if got, err := Deletions(r, failing); got != nil || !errors.Is(err, errRequest) {
		t.Errorf("with a failing request: got %v, %v, want no keys and the error", got, err)
	}
}
