package pack

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/meta/entry"
)

var (
	firstLineage  = meta.NewLineage(1, 1)
	secondLineage = meta.NewLineage(2, 1)

	uploadKey = Key{1, Uploaded, 1_700_000_000_000_000, uuid.UUID{1}}
	partKey   = Key{1, Part, 2, uuid.UUID{2}}
)

func shardNamed(name string) meta.ShardID {
	return meta.ShardID{Stream: meta.StreamName{Namespace: "logs", Name: name}, Incarnation: 77, Shard: 1}
}

// batchAt returns a batch of one record, whose append time is 1000 plus its offset.
func batchAt(offset meta.Offset, fill int) entry.Entry {
	p := bytes.Repeat([]byte{'r'}, 61+fill)
	binary.BigEndian.PutUint64(p, uint64(offset))
	p[16] = 2
	binary.BigEndian.PutUint32(p[23:], 0)
	h := entry.Header{Kind: entry.Batch, Level: 1, Lineage: firstLineage, Epoch: 3, LSN: meta.LSN(10*offset + 2), Offset: offset, Time: meta.Micros(1000 + offset)}
	return entry.Entry{Header: h, Payload: p}
}

func walk(entries ...entry.Entry) iter.Seq2[entry.Entry, error] {
	return func(yield func(entry.Entry, error) bool) {
		for _, e := range entries {
			if !yield(e, nil) {
				return
			}
		}
	}
}

func headerOf(name string, first, next meta.Offset) Header {
	h := Header{
		Shard: shardNamed(name), Lineage: firstLineage, Mark: meta.LSN(10*next + 1), Epoch: 3, Level: 1, Vector: meta.EpochStart{Epoch: 3, LSN: 1},
		FirstLSN: meta.LSN(10*first + 1), NextLSN: meta.LSN(10*next + 1), NextOffset: next, Row: []byte("row of " + name),
	}
	if first > 0 {
		h.Parent = MarkID{firstLineage, h.FirstLSN}
	}
	return h
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func sliceOf(name string, first, next meta.Offset, fill int) *Slice {
	var batches []entry.Entry
	for o := first; o < next; o++ {
		batches = append(batches, batchAt(o, fill))
	}
	return must(NewSlice(headerOf(name, first, next), walk(batches...), fmt.Appendf(nil, "state at %d", next)))
}

// sample has a joined slice without state, a slice without records that follows a manifest, a cut
// and a wide name.
func sample() []*Slice {
	empty := headerOf("b", 4, 4)
	empty.Stored, empty.Mark, empty.StartOffset = empty.Parent, 45, 2
	return []*Slice{
		must(Join([]*Slice{sliceOf("a", 0, 1, 3), sliceOf("a", 1, 2, 3)}, 0, false)),
		sliceOf("a", 2, 3, 3),
		must(NewSlice(Cut(shardNamed("a"), secondLineage, MarkID{firstLineage, 31}, 3), nil, nil)),
		must(NewSlice(empty, nil, []byte("state"))),
		sliceOf("c@Example", 0, 1, 0),
	}
}

func encode(t testing.TB, content []*Slice) ([]byte, []Entry) {
	t.Helper()
	data, directory, err := Encode(uploadKey, content)
	if err != nil {
		t.Fatal(err)
	}
	return data, directory
}

func sampleRoot(part PartRef) *Root {
	return &Root{
		Generation: 1, Number: 2, ID: uuid.UUID{3}, Time: 5000, Parts: []PartRef{part},
		Packs: []Ref{{Key: uploadKey, Size: 2000, Slices: 5, Time: 4000}}, Delete: []Key{{1, Rewritten, 1, uuid.UUID{4}}, {1, Part, 1, uuid.UUID{5}}},
	}
}

func encodePart(t testing.TB, entries []Entry) ([]byte, PartRef) {
	t.Helper()
	data, ref, err := EncodePart(partKey, entries)
	if err != nil {
		t.Fatal(err)
	}
	return data, ref
}

func TestFormatsMatchTheirGoldenFiles(t *testing.T) {
	content := sample()
	reversed := slices.Clone(content)
	slices.Reverse(reversed)
	data, want := encode(t, reversed)
	data = golden.File(t, 2, "pack.hex", data)
	directory, err := ParseDirectory(uploadKey, data, int64(len(data)))
	if err != nil || !reflect.DeepEqual(directory, want) {
		t.Fatalf("directory = %+v (error %v), want %+v", directory, err, want)
	}
	for i, e := range directory {
		want := *content[i]
		want.Pack, want.At = uploadKey, e.At
		if got, err := e.In(data); err != nil || !reflect.DeepEqual(got, &want) {
			t.Errorf("slice %d = %+v (error %v), want %+v", i, got, err, want)
		}
	}

	data, ref := encodePart(t, directory)
	if got, err := ref.Decode(golden.File(t, 2, "part.hex", data)); err != nil || !reflect.DeepEqual(got, directory) {
		t.Errorf("part = %+v (error %v), want %+v", got, err, directory)
	}

	root := sampleRoot(ref)
	if got, err := DecodeRoot(golden.File(t, 2, "root.json", must(root.Encode()))); err != nil || !reflect.DeepEqual(got, root) {
		t.Errorf("root = %+v (error %v), want %+v", got, err, root)
	}

	var keys []byte
	for _, key := range []Key{uploadKey, root.Delete[0], partKey, root.Draft()} {
		keys = fmt.Appendln(keys, key)
		if got, err := ParseKey(key.String()); err != nil || got != key {
			t.Errorf("ParseKey(%s) = %v (error %v)", key, got, err)
		}
	}
	if got, err := ParseRootID(root.Published().String()); err != nil || got != root.Published() {
		t.Errorf("ParseRootID(%s) = %v (error %v)", root.Published(), got, err)
	}
	golden.File(t, 2, "keys.txt", fmt.Appendln(keys, root.Published()))
}

func flipped(data []byte, at int) []byte {
	data = slices.Clone(data)
	data[at] ^= 0x10
	return data
}

// Rows: S5, S14
func TestADamagedByteSpoilsAtMostOneSlice(t *testing.T) {
	data, want := encode(t, sample())
	last := want[len(want)-1]
	directoryAt := int(last.At + last.BodyLen())
	for at := range data {
		damaged := flipped(data, at)
		got, err := ParseDirectory(uploadKey, damaged, int64(len(data)))
		if at >= directoryAt {
			if !errors.Is(err, meta.ErrCorrupt) {
				t.Fatalf("byte %d of the directory: error = %v, want corruption", at, err)
			}
			var complete bool
			if got, complete = Scan(uploadKey, damaged); complete != (at < len(data)-FooterSize) {
				t.Fatalf("byte %d of %d: complete = %t, want that only with an intact footer", at, len(data), complete)
			}
		}
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("byte %d: entries = %+v (error %v), want %+v", at, got, err, want)
		}
		for i, e := range got {
			inside := e.At <= int64(at) && int64(at) < e.At+e.BodyLen()
			if _, err := e.In(damaged); errors.Is(err, meta.ErrCorrupt) != inside {
				t.Fatalf("byte %d, slice %d: error = %v, want corruption: %t", at, i, err, inside)
			}
		}
	}
}

func TestScanStopsAtADamagedHeader(t *testing.T) {
	data, want := encode(t, sample())
	got, complete := Scan(uploadKey, flipped(data, int(want[2].At)-10))
	if complete || !reflect.DeepEqual(got, want[:2]) {
		t.Errorf("Scan = %d entries, complete: %t; want the first 2, incomplete", len(got), complete)
	}
}

func TestDamagedPartsAndRootsAreRefused(t *testing.T) {
	_, directory := encode(t, sample())
	part, ref := encodePart(t, directory)
	root := must(sampleRoot(ref).Encode())
	for name, c := range map[string]struct {
		data   []byte
		decode func([]byte) error
	}{
		"part": {part, func(b []byte) error { _, err := ref.Decode(b); return err }},
		"root": {root, func(b []byte) error { _, err := DecodeRoot(b); return err }},
	} {
		for at := range c.data {
			for _, damaged := range [][]byte{flipped(c.data, at), c.data[:at]} {
				if err := c.decode(damaged); !errors.Is(err, meta.ErrCorrupt) {
					t.Fatalf("%s, flipped or cut at byte %d: error = %v, want corruption", name, at, err)
				}
			}
		}
	}
	directory[0].Epoch++
	other, _ := encodePart(t, directory)
	if _, err := ref.Decode(other); !errors.Is(err, meta.ErrCorrupt) {
		t.Errorf("another part of the same size: error = %v, want corruption", err)
	}
}

func rootDocument(version int, body []byte) []byte {
	return fmt.Appendf(nil, `{"magic":"varve root","version":%d,"crc32c":"%08x","body":%s}`+"\n", version, rootChecksum(version, body), body)
}

func TestLaterVersionsAskForANewerBuild(t *testing.T) {
	data, directory := encode(t, sample())
	footer := data[len(data)-FooterSize:]
	footer[len(packMagic)]++
	binary.LittleEndian.PutUint32(footer[FooterSize-4:], crc.Sum(footer[:FooterSize-4]))
	_, packErr := ParseDirectory(uploadKey, data, int64(len(data)))
	directory[0].Level = entry.Level + 1
	part, ref := encodePart(t, directory)
	_, partErr := ref.Decode(part)
	_, rootErr := DecodeRoot(rootDocument(2, []byte("{}")))
	for name, err := range map[string]error{"pack": packErr, "part": partErr, "root": rootErr} {
		if !errors.Is(err, meta.ErrFormatLevel) {
			t.Errorf("%s: error = %v, want one about the format level", name, err)
		}
	}
}

// Rows: S5
func TestASliceDoesNotVerifyAsAnotherShards(t *testing.T) {
	data, directory := encode(t, []*Slice{sliceOf("a", 0, 2, 0)})
	for name, change := range map[string]func(*meta.ShardID){
		"name":        func(s *meta.ShardID) { s.Stream.Name = "b" },
		"namespace":   func(s *meta.ShardID) { s.Stream.Namespace = "mail" },
		"incarnation": func(s *meta.ShardID) { s.Incarnation++ },
		"shard":       func(s *meta.ShardID) { s.Shard++ },
	} {
		e := directory[0]
		change(&e.Shard)
		if _, err := e.In(data); !errors.Is(err, meta.ErrCorrupt) {
			t.Errorf("another %s: error = %v, want corruption", name, err)
		}
	}
}

func TestNewSliceRefusesBadInput(t *testing.T) {
	early := batchAt(1, 0)
	early.Time = 1
	for name, batches := range map[string][]entry.Entry{
		"a gap":             {batchAt(0, 0), batchAt(2, 0)},
		"a repeated batch":  {batchAt(1, 0), batchAt(1, 0), batchAt(2, 0)},
		"a missing end":     {batchAt(0, 0), batchAt(1, 0)},
		"time going back":   {batchAt(0, 0), early, batchAt(2, 0)},
		"a malformed batch": {{Header: batchAt(2, 0).Header, Payload: []byte("x")}},
	} {
		if _, err := NewSlice(headerOf("a", 0, 3), walk(batches...), nil); !errors.Is(err, meta.ErrCorrupt) {
			t.Errorf("%s: error = %v, want corruption", name, err)
		}
	}
	for name, change := range map[string]func(*Header){
		"no incarnation":         func(h *Header) { h.Shard.Incarnation = 0 },
		"no name":                func(h *Header) { h.Shard.Stream.Name = "" },
		"a start above the end":  func(h *Header) { h.StartOffset = 4 },
		"an end above the mark":  func(h *Header) { h.NextLSN = h.Mark + 1 },
		"itself as its parent":   func(h *Header) { h.Parent = h.ID() },
		"a later manifest":       func(h *Header) { h.Stored = MarkID{secondLineage, 1} },
		"a cut of its own marks": func(h *Header) { *h = Cut(h.Shard, h.Lineage, h.ID(), 3) },
	} {
		h := headerOf("a", 0, 3)
		change(&h)
		if _, err := NewSlice(h, nil, nil); !errors.Is(err, meta.ErrInvalid) {
			t.Errorf("%s: error = %v, want an invalid argument", name, err)
		}
	}
}

func TestJoin(t *testing.T) {
	a, b, c := sliceOf("a", 0, 2, 0), sliceOf("a", 2, 5, 0), sliceOf("a", 5, 6, 0)
	got, want := must(Join([]*Slice{a, b, c}, 0, true)), sliceOf("a", 0, 6, 0)
	if want.FirstMark = a.Mark; !reflect.DeepEqual(got, want) {
		t.Errorf("joined slice = %+v, want %+v", got, want)
	}
	got = must(Join([]*Slice{a, b, c}, 3, false))
	if !bytes.Equal(got.Records, sliceOf("a", 3, 6, 0).Records) || got.FirstOffset != 3 || got.FirstTime != 1003 || !got.Stateless || got.State != nil {
		t.Errorf("slice joined from offset 3 = %+v, want the offsets 3 to 5 without a state", got)
	}
	if _, err := Join([]*Slice{a, c}, 5, true); err != nil {
		t.Errorf("join across a trimmed gap: %v", err)
	}
	for name, inputs := range map[string][]*Slice{
		"nothing": nil, "a gap": {a, c}, "the wrong order": {b, a}, "a duplicate": {a, a}, "two shards": {a, sliceOf("b", 2, 5, 0)},
	} {
		if _, err := Join(inputs, 0, true); !errors.Is(err, meta.ErrInvalid) {
			t.Errorf("join of %s: error = %v, want an invalid argument", name, err)
		}
	}
}

func TestSizeBoundsAPack(t *testing.T) {
	large := sliceOf("large", 0, 5, 400<<10)
	if len(large.Blocks) != 3 || large.BlockOffset(2) != 4 {
		t.Errorf("blocks = %+v, want three that begin at offsets 0, 2 and 4", large.Blocks)
	}
	for _, s := range append(sample(), large) {
		if data, _ := encode(t, []*Slice{s}); int64(len(data)-len(packMagic)-FooterSize) > s.Size() {
			t.Errorf("slice of %s takes a pack of %d bytes, but its size is %d", s.Shard, len(data), s.Size())
		}
	}
	for _, n := range []int{0, MaxSize/int(large.Size()) + 1} {
		if _, _, err := Encode(uploadKey, slices.Repeat([]*Slice{large}, n)); !errors.Is(err, meta.ErrInvalid) {
			t.Errorf("pack of %d slices of 2 MB: error = %v, want an invalid argument", n, err)
		}
	}
}

func TestEveryShardIsFoundInOnePageOfOnePart(t *testing.T) {
	var content []*Slice
	for i := range 600 {
		for o := range meta.Offset(1 + i%3) {
			content = append(content, sliceOf(fmt.Sprintf("s%04d", 2*i), o, o+1, 0))
		}
	}
	data, directory := encode(t, content)
	size := int64(len(data))
	_, err := ParseDirectory(uploadKey, data[size-100:], size)
	short, ok := errors.AsType[*ShortTail](err)
	if !ok {
		t.Fatalf("directory from 100 bytes: error = %v, want a short tail", err)
	}
	if got, err := ParseDirectory(uploadKey, data[size-short.Need:], size); err != nil || !reflect.DeepEqual(got, directory) {
		t.Fatalf("directory from the %d bytes asked for: %d entries (error %v), want %d", short.Need, len(got), err, len(directory))
	}

	const partSize = 3 * pageSize
	root, pages := &Root{Number: 1}, map[meta.ShardID][]Entry{}
	tables := map[meta.ShardID]Table{}
	for _, run := range Split(directory, partSize) {
		data, ref := encodePart(t, run)
		if len(data) > partSize {
			t.Errorf("a part has %d bytes, want at most %d", len(data), partSize)
		}
		root.Parts, tables[ref.First] = append(root.Parts, ref), must(ref.ParseTable(data[ref.TableAt:]))
		for _, p := range tables[ref.First] {
			pages[p.First] = must(p.Decode(data[p.At:][:p.Len]))
		}
	}
	if _, err := root.Encode(); err != nil || len(root.Parts) < 2 || len(pages) <= len(root.Parts) {
		t.Fatalf("%d parts with %d pages (error %v), want several parts with several pages", len(root.Parts), len(pages), err)
	}
	for i := range 1202 {
		shard := shardNamed(fmt.Sprintf("s%04d", i))
		var got []Entry
		if part := root.PartOf(shard); part != nil {
			got = Of(pages[tables[part.First].Find(shard).First], shard)
		}
		want := 0
		if i%2 == 0 && i < 1200 {
			want = 1 + i/2%3
		}
		if len(got) != want || want > 0 && !reflect.DeepEqual(got, Of(directory, shard)) {
			t.Fatalf("%s has the entries %+v, want its %d of the directory", shard, got, want)
		}
	}
}

// Rows: S8
func TestARootCannotDeleteWhatItUses(t *testing.T) {
	_, directory := encode(t, sample())
	_, ref := encodePart(t, directory)
	for name, change := range map[string]func(*Root){
		"a pack that it lists":    func(r *Root) { r.Delete = []Key{uploadKey} },
		"a part that it lists":    func(r *Root) { r.Delete = []Key{partKey} },
		"unsorted deletions":      func(r *Root) { slices.Reverse(r.Delete) },
		"overlapping parts":       func(r *Root) { r.Parts = append(r.Parts, ref) },
		"a part listed as a pack": func(r *Root) { r.Packs[0].Key = partKey },
	} {
		root := sampleRoot(ref)
		change(root)
		if _, err := root.Encode(); !errors.Is(err, meta.ErrInvalid) {
			t.Errorf("%s: error = %v, want an invalid argument", name, err)
		}
	}
}

func FuzzParseKey(f *testing.F) {
	for _, key := range []string{uploadKey.String(), partKey.String(), RootID{1, 2}.String()} {
		f.Add(key)
		f.Add(key + "x")
		f.Add(strings.Replace(key, "00000000", "0000000F", 1))
		f.Add(strings.Replace(key, "00000000", "00000001", 1))
	}
	f.Fuzz(func(t *testing.T, s string) {
		if key, err := ParseKey(s); err == nil && key.String() != s {
			t.Errorf("%q is a second spelling of %s", s, key)
		}
		if id, err := ParseRootID(s); err == nil && id.String() != s {
			t.Errorf("%q is a second spelling of %s", s, id)
		}
	})
}

func checkRefusal(t *testing.T, err error) {
	t.Helper()
	if err != nil && !errors.Is(err, meta.ErrCorrupt) && !errors.Is(err, meta.ErrFormatLevel) {
		t.Fatalf("error = %v, want corruption or a later format", err)
	}
}

func FuzzPack(f *testing.F) {
	data, _ := encode(f, sample())
	f.Add(data)
	f.Add(data[:len(data)/2])
	f.Fuzz(func(t *testing.T, data []byte) {
		directory, err := ParseDirectory(uploadKey, data, int64(len(data)))
		checkRefusal(t, err)
		scanned, _ := Scan(uploadKey, data)
		for _, e := range append(directory, scanned...) {
			_, err := e.In(data)
			checkRefusal(t, err)
		}
	})
}

// FuzzPage supplies the right checksum, so that the input reaches the decoder of entries.
func FuzzPage(f *testing.F) {
	_, directory := encode(f, sample())
	data, ref := encodePart(f, directory)
	f.Add(data[:ref.TableAt])
	f.Fuzz(func(t *testing.T, data []byte) {
		page := Page{First: ref.First, Len: uint32(len(data)), CRC: crc.Sum(data)}
		entries, err := page.Decode(data)
		if checkRefusal(t, err); len(entries) == 0 {
			return
		}
		again, footer := appendEntries(nil, partMagic, entries)
		footer.entries = uint32(len(entries))
		if got, err := footer.decodeAll(again, int64(len(again))); err != nil || !reflect.DeepEqual(got, entries) {
			t.Errorf("entries after encoding = %+v (error %v), want %+v", got, err, entries)
		}
		Resolve(entries, secondLineage, 0, meta.MaxOffset)
	})
}

// FuzzPart supplies the right checksums of the table and the footer.
func FuzzPart(f *testing.F) {
	_, directory := encode(f, sample())
	data, ref := encodePart(f, directory)
	f.Add(data[:ref.TableAt], data[ref.TableAt:len(data)-FooterSize], uint32(0))
	f.Fuzz(func(t *testing.T, pages, table []byte, pagesAt uint32) {
		ref := ref
		ref.TableAt, ref.TableCRC, ref.Size = int64(len(pages)), crc.Sum(table), int64(len(pages)+len(table)+FooterSize)
		footer := []byte(partMagic)
		for _, n := range []uint32{version, pagesAt, uint32(ref.TableAt), ref.TableCRC, uint32(ref.Entries), uint32(ref.Size)} {
			footer = binary.LittleEndian.AppendUint32(footer, n)
		}
		_, err := ref.Decode(slices.Concat(pages, table, binary.LittleEndian.AppendUint32(footer, crc.Sum(footer))))
		checkRefusal(t, err)
	})
}

// FuzzRoot tries its input both as a root and as the body of one.
func FuzzRoot(f *testing.F) {
	_, directory := encode(f, sample())
	_, ref := encodePart(f, directory)
	data := must(sampleRoot(ref).Encode())
	_, body, _ := bytes.Cut(data, []byte(`"body":`))
	f.Add(data)
	f.Add(body[:len(body)-2])
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, data := range [][]byte{data, rootDocument(1, data)} {
			root, err := DecodeRoot(data)
			if checkRefusal(t, err); err == nil && !bytes.Equal(must(root.Encode()), data) {
				t.Errorf("%s is a second spelling of a root", data)
			}
		}
	})
}
