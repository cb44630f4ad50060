package rowpage

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/varve-io/varve/meta/crc"
)

var someRows = []Row{{Key: "streams/a", Value: []byte("one"), Mod: 300, Created: 7}, {Key: "streams/b", Value: []byte{}, Mod: 9}}

const someKey = "pages/streams/c\x00000102030405060708090a0b"

func decodeRows(c Codec, value []byte) (rows []Row, _ error) {
	stored, err := Parse(someKey, value)
	if err != nil {
		return nil, err
	}
	page, err := c.Decode(stored)
	if err != nil {
		return nil, err
	}
	for i := range page.Len() {
		rows = append(rows, page.Row(i))
	}
	return rows, nil
}

func TestAPageOfLevel5IsRead(t *testing.T) {
	value, _ := hex.DecodeString("01020873747265616d732f28b52ffd0000f100000973747265616d732f61036f6e65ac02070973747265616d732f620009008e5e3044")
	if rows, err := decodeRows(NewCodec(), value); err != nil || !cmp.Equal(rows, someRows) {
		t.Errorf("rows = %v, %v, want %v", rows, err, someRows)
	}
}

func TestRowsOutOfOrderOrBoundsAreRefused(t *testing.T) {
	c := NewCodec()
	for _, keys := range [][]string{{"streams/b", "streams/a"}, {"streams/a", "streams/a"}, {"shards/a"}, {"streams/c"}} {
		var rows []Row
		for _, key := range keys {
			rows = append(rows, Row{Key: key})
		}
		value, err := c.Encode("streams/", rows)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := decodeRows(c, value); err == nil {
			t.Errorf("a page with the keys %q was accepted", keys)
		}
	}
}

func FuzzPage(f *testing.F) {
	c := NewCodec()
	value, _ := c.Encode("streams/", someRows)
	f.Add(value[:len(value)-4])
	f.Fuzz(func(t *testing.T, body []byte) {
		rows, err := decodeRows(c, binary.LittleEndian.AppendUint32(slices.Clip(body), crc.Sum(body)))
		for i := 1; err == nil && i < len(rows); i++ {
			if rows[i-1].Key >= rows[i].Key {
				t.Errorf("row %d is out of order", i)
			}
		}
	})
}

func TestTheCacheIsBounded(t *testing.T) {
	var c Cache
	for i := range maxHints + 10 {
		ref := NewRef(fmt.Sprintf("%08d", i), fmt.Sprintf("%08d", i+1))
		c.Note(ref)
		c.Add(&Page{Ref: ref, data: make([]byte, 1000)})
		if hint, _ := c.Hint(ref.Lower); hint != ref || c.Get(ref.Key) == nil {
			t.Fatalf("page %d is not cached", i)
		}
	}
	if c.bytes > cacheBytes || len(c.byKey)*1000 > cacheBytes || len(c.hints) > maxHints {
		t.Errorf("the cache has %d bytes, %d pages and %d hints", c.bytes, len(c.byKey), len(c.hints))
	}
}
