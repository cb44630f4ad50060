package batch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pierrec/lz4/v4"
)

// lz4Frame compresses raw with the library's writer.
func lz4Frame(t testing.TB, raw []byte, options ...lz4.Option) []byte {
	t.Helper()
	var out bytes.Buffer
	w := lz4.NewWriter(&out)
	err := w.Apply(options...)
	if err == nil {
		_, err = w.Write(raw)
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// lz4Header returns a frame header that has the given descriptor and the right checksum.
func lz4Header(descriptor ...byte) []byte {
	header := slices.Concat([]byte{0x04, 0x22, 0x4d, 0x18}, descriptor, []byte{0})
	for {
		if _, err := lz4.ValidFrameHeader(header); !errors.Is(err, lz4.ErrInvalidHeaderChecksum) {
			return header
		}
		header[len(header)-1]++
	}
}

// lz4Blocks returns a frame of compressed blocks that has no checksums after its header.
func lz4Blocks(header []byte, blocks ...[]byte) []byte {
	out := bytes.Clone(header)
	for _, b := range blocks {
		out = append(binary.LittleEndian.AppendUint32(out, uint32(len(b))), b...)
	}
	return append(out, 0, 0, 0, 0)
}

// lz4Literals returns a block of one sequence, which has at least 15 literals and the given match length.
func lz4Literals(raw []byte, match byte) []byte {
	n := len(raw) - 15
	return slices.Concat([]byte{0xf0 | match}, bytes.Repeat([]byte{255}, n/255), []byte{byte(n % 255)}, raw)
}

type lz4Case struct {
	name   string
	frames []byte
	want   error  // The error of an append.
	text   string // A part of its message.
}

// lz4Cases returns encodings of raw that the release accepted.
func lz4Cases(t testing.TB, raw []byte) []lz4Case {
	summed := lz4Frame(t, raw, lz4.BlockChecksumOption(true), lz4.ChecksumOption(true), lz4.SizeOption(uint64(len(raw))))
	flip := func(at int) []byte {
		b := bytes.Clone(summed)
		b[at] ^= 1
		return b
	}
	block, half := lz4Literals(raw, 0), len(raw)/2
	badSecond := lz4Frame(t, raw[half:])
	badSecond[len(badSecond)-1] ^= 1
	cases := []lz4Case{
		{"all checksums", summed, nil, ""},
		{"no optional checksums", lz4Frame(t, raw, lz4.ChecksumOption(false), lz4.BlockSizeOption(lz4.Block64Kb)), nil, ""},
		{"linked blocks", lz4Blocks(lz4Header(0x40, 0x70), lz4Literals(raw[:half], 0), lz4Literals(raw[half:], 0)), nil, ""},
		{"two frames", append(lz4Frame(t, raw[:half]), lz4Frame(t, raw[half:])...), nil, ""},
		{"header checksum", flip(14), ErrChecksum, "header checksum"},
		{"block checksum", flip(len(summed) - 9), ErrChecksum, "block checksum"},
		{"content checksum", flip(len(summed) - 1), ErrChecksum, "frame checksum"},
		{"checksum of the second frame", append(lz4Frame(t, raw[:half]), badSecond...), ErrChecksum, "frame checksum"},
		{"content size", lz4Blocks(lz4Header(0x68, 0x70, 1, 0, 0, 0, 0, 0, 0, 0), block), ErrInvalid, "content size"},
		{"reserved flag", lz4Blocks(lz4Header(0x62, 0x70), block), ErrInvalid, "reserved bits"},
		{"unknown block size", lz4Blocks(lz4Header(0x60, 0x00), block), ErrInvalid, "block size"},
		{"match length in the last token", lz4Blocks(lz4Header(0x60, 0x70), lz4Literals(raw, 15)), ErrInvalid, "not a valid LZ4 frame"},
	}
	if len(raw) > 64<<10 {
		cases = append(cases, lz4Case{"oversized block", lz4Blocks(lz4Header(0x60, 0x40), block), ErrInvalid, "block size"})
	}
	return cases
}

func TestLZ4IsVerifiedOnAppendOnly(t *testing.T) {
	value := lz4Text()
	plain := encode(t, []Record{{Value: value}}, None, NoProducer())
	for _, row := range lz4Cases(t, plain[HeaderSize:]) {
		t.Run(row.name, func(t *testing.T) {
			if raw, err := releasedLZ4(nil, row.frames, MaxRaw); err != nil || !bytes.Equal(raw, plain[HeaderSize:]) {
				t.Fatalf("the released decoder returned %d bytes and %v, want the records", len(raw), err)
			}
			c, b := new(Codec), recompress(plain, LZ4, func([]byte) []byte { return row.frames })
			if _, err := c.Validate(b, 0); err != nil {
				t.Errorf("Validate = %v, want no error", err)
			}
			if got := collect(t, b); len(got) != 1 || !bytes.Equal(got[0].Value, value) {
				t.Error("Records did not return the record")
			}
			var viewed []byte
			if err := c.Views(b, func(v *View) bool { viewed = v.Value; return true }); err != nil || !bytes.Equal(viewed, value) {
				t.Errorf("Views returned %d bytes and %v, want the record", len(viewed), err)
			}
			_, appendErr := c.ValidateAppend(b, 0)
			_, _, normalizeErr := c.Normalize(b, 0)
			for name, err := range map[string]error{"ValidateAppend": appendErr, "Normalize": normalizeErr} {
				if !errors.Is(err, row.want) || errors.Is(err, ErrChecksum) != (row.want == ErrChecksum) || !strings.Contains(fmt.Sprint(err), row.text) {
					t.Errorf("%s = %v, want %v with %q", name, err, row.want, row.text)
				}
			}
		})
	}
}

func TestLZ4SampleFramesPassVerification(t *testing.T) {
	for _, name := range []string{"checksums", "high", "linked", "plain"} {
		b, err := os.ReadFile(filepath.Join("testdata", "lz4-"+name+".bin"))
		if err == nil {
			err = verifyLZ4(b)
		}
		if err != nil {
			t.Errorf("%s: %v, want no error", name, err)
		}
	}
}

// The library reads these frames, but a broker or an SDK of the release would not.
func TestLZ4AppendRefusesWhatTheReleaseCannotRead(t *testing.T) {
	plain := encode(t, []Record{{Value: make([]byte, 100)}}, None, NoProducer())
	raw := plain[HeaderSize:]
	for name, frames := range map[string][]byte{
		"a legacy frame":               lz4Frame(t, raw, lz4.LegacyOption(true)),
		"a skippable frame":            append([]byte{0x50, 0x2a, 0x4d, 0x18, 0, 0, 0, 0}, lz4Frame(t, raw)...),
		"a block that ends in a match": lz4Blocks(lz4Header(0x60, 0x40), append(lz4Literals(raw[:len(raw)-4], 0), 1, 0)),
	} {
		b := recompress(plain, LZ4, func([]byte) []byte { return frames })
		if _, err := new(Codec).ValidateAppend(b, 0); !errors.Is(err, ErrInvalid) {
			t.Errorf("ValidateAppend of %s = %v, want ErrInvalid", name, err)
		}
	}
}

// compareLZ4 checks that unlz4 and the released decoder accept the same frames and return the same
// bytes, and that the library's reader agrees on frames that an append accepts.
func compareLZ4(t *testing.T, frames []byte, most int) {
	sent := bytes.Clone(frames)
	want, wantErr := releasedLZ4([]byte("before"), frames, most)
	got, err := unlz4([]byte("before"), frames, most)
	if (err == nil) != (wantErr == nil) || !bytes.Equal(got, want) {
		t.Fatalf("unlz4 returned %d bytes and %v, want the release's %d bytes and %v", len(got), err, len(want), wantErr)
	}
	if !bytes.Equal(frames, sent) {
		t.Fatal("unlz4 changed its input")
	}
	if err == nil && verifyLZ4(frames) == nil {
		if read, err := io.ReadAll(lz4.NewReader(bytes.NewReader(frames))); err != nil || !bytes.Equal(read, got[len("before"):]) {
			t.Fatalf("the library returned %d bytes and %v, want the bytes of unlz4", len(read), err)
		}
	}
}

func FuzzLZ4(f *testing.F) {
	for _, row := range lz4Cases(f, lz4Text()[:200]) {
		f.Add(row.frames)
	}
	f.Fuzz(func(t *testing.T, frames []byte) { compareLZ4(t, frames, 1<<20) })
}

// FuzzLZ4Blocks puts two blocks into a valid frame, so that mutations reach the block decoder.
func FuzzLZ4Blocks(f *testing.F) {
	text := lz4Literals(lz4Text()[:300], 0)
	f.Add(text, []byte{0x0f, 40, 0, 255, 9, 0x13, 'a', 1, 0, 0x17, 'b'}, true, uint16(1000))
	f.Add([]byte{0x1f, 'a', 1, 0, 255, 255, 0, 0}, text, false, uint16(830))
	f.Add([]byte{0}, []byte{0x10, 'a', 1, 0}, false, uint16(5))
	headers := map[bool][]byte{true: lz4Header(0x40, 0x40), false: lz4Header(0x60, 0x40)}
	f.Fuzz(func(t *testing.T, first, second []byte, linked bool, most uint16) {
		compareLZ4(t, lz4Blocks(headers[linked], first, second), int(most))
	})
}
