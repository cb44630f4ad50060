package spool

import (
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
)

type value struct {
	Key, Order int
	Text       string
}

func byKey(a, b *value) int { return a.Key - b.Key }

func TestValuesReturnInStableOrder(t *testing.T) {
	writable := t.TempDir()
	for _, dir := range []string{writable, writable + "/absent"} {
		t.Setenv("TMPDIR", dir)
		s := New(dir, byKey)
		defer s.Close()
		var want []*value
		for range 2 { // Values can be added after a read.
			for range 2000 {
				want = append(want, &value{rand.N(300), len(want), strings.Repeat("x", 1000)})
				s.Add(want[len(want)-1], runBytes/150)
			}
			slices.SortStableFunc(want, byKey)
			var got []*value
			err := s.Batches(100, func(batch []*value) error {
				if len(batch) > 200 || len(got) > 0 && got[len(got)-1].Key == batch[0].Key {
					t.Errorf("a batch of %d values begins with key %d, want about 100 and a new key", len(batch), batch[0].Key)
				}
				got = append(got, batch...)
				return nil
			})
			if err != nil || !slices.EqualFunc(got, want, func(a, b *value) bool { return *a == *b }) {
				t.Fatalf("got %d values (error %v), want %d in stable order", len(got), err, len(want))
			}
		}
		if files, _ := os.ReadDir(dir); len(files) > 0 || dir == writable && s.kept > keptBytes {
			t.Errorf("%d files are visible and %d bytes are in memory, want none and at most %d", len(files), s.kept, keptBytes)
		}
	}
}

func TestAFailedWriteFailsTheRead(t *testing.T) {
	s := New(t.TempDir(), byKey)
	large := &value{Text: strings.Repeat("x", keptBytes)}
	s.Add(large, runBytes)
	s.Close()
	s.Add(large, runBytes)
	if err := s.Each(func(*value) error { return nil }); err == nil || !strings.Contains(err.Error(), "write") {
		t.Errorf("the error is %v, want that of the write", err)
	}
}
