package queue

import (
	"errors"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
)

func firstLetter(t *testing.T, data []byte) Letter {
	t.Helper()
	for r, err := range new(batch.Codec).Records(data) {
		l, failed := decodeLetter(Record{Record: r})
		if err := errors.Join(err, failed); err != nil {
			t.Fatal(err)
		}
		return l
	}
	t.Fatal("the batch is empty")
	return Letter{}
}

// Rows: Q5
func TestLetterMatchesItsGoldenFile(t *testing.T) {
	// The record's own header of the same name must not be taken for the letter's.
	headers := []batch.Header{{Key: letterHeader, Value: []byte("forged")}}
	want := Letter{
		Record:   Record{Record: batch.Record{Key: []byte("k"), Value: []byte("v"), Headers: headers, Time: 1e12, Offset: 77}, Shard: 3, AppendTime: 1e15},
		Attempts: 5, Reason: "timeout",
	}
	data, _, err := encodeLetters(new(batch.Codec), []Letter{want})
	if err != nil {
		t.Fatal(err)
	}
	if got := firstLetter(t, golden.File(t, 2, "letter.hex", data)); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestMovedLetterKeepsItsTime(t *testing.T) {
	want := Letter{Record: Record{Record: batch.Record{Value: []byte("v"), Offset: 77}, AppendTime: 1e15}, Attempts: 1, Time: 2e15, moved: true}
	data, _, err := encodeLetters(new(batch.Codec), []Letter{want})
	if err != nil {
		t.Fatal(err)
	}
	if got := firstLetter(t, golden.File(t, 5, "letter-moved.hex", data)); got.Time != want.Time || got.Offset != want.Offset {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// Rows: Q4
func TestEveryRecordCanBecomeALetter(t *testing.T) {
	zeros, noise := make([]byte, batch.MaxBatch), make([]byte, batch.MaxRaw-LetterOverhead)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for _, value := range [][]byte{zeros, noise[:batch.MaxBatch-4096], noise[:batch.MaxBatch-80], noise} {
		l := Letter{Record: Record{Record: batch.Record{Value: value, Offset: 9}}, Reason: strings.Repeat("r", MaxReason)}
		data, n, err := encodeLetters(new(batch.Codec), []Letter{l, l})
		if err != nil || n != 1 {
			t.Fatalf("a value of %d bytes: encoded %d letters, %v", len(value), n, err)
		}
		if got := firstLetter(t, data); got.Omitted || got.Offset != 9 || len(got.Value) != len(value) {
			t.Errorf("a value of %d bytes comes back with %d bytes, omitted %t", len(value), len(got.Value), got.Omitted)
		}
	}
}

// Rows: Q2
func FuzzParseReceipt(f *testing.F) {
	stream := meta.StreamName{Namespace: "n", Name: "jobs"}
	want := Receipt{Incarnation: 1e15, Shard: 63, Redriven: true, Lineage: 1 << 32, Epoch: 9, Offset: 1 << 40, Attempt: 4, Serial: 1 << 54}
	text := want.Encode(stream, "g")
	if got, err := ParseReceipt(text, stream, "g"); err != nil || got != want {
		f.Fatalf("got %+v, %v, want %+v", got, err, want)
	}
	for _, seed := range []string{text, "", "A", text[:len(text)-1], text + "A", "B" + text[1:], want.Encode(stream, "other")} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if r, err := ParseReceipt(s, stream, "g"); err == nil && r.Encode(stream, "g") != s || err != nil && !errors.Is(err, meta.ErrInvalid) {
			t.Errorf("%q parses to %+v, %v", s, r, err)
		}
	})
}
