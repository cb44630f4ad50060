package wal

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/wal/frame"
	"github.com/varve-io/varve/wal/vfs"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// filled makes a log file of that size with chance in it.
func filled(t *testing.T, fsys vfs.FS, name string, size int, first uint64, rng *rand.ChaCha8) (*logFile, []byte) {
	t.Helper()
	f, err := fsys.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	content := make([]byte, size)
	_, _ = rng.Read(content)
	if _, err := f.WriteAt(content, 0); err != nil {
		t.Fatal(err)
	}
	return &logFile{name: name, f: f, size: int64(size), header: frame.File{First: first, Salt: 1}}, content
}

// What a window shows is what the file holds, however far the next look lies ahead,
// and whether or not what is asked for fits a piece.
func TestWindowShowsWhatTheFilesHold(t *testing.T) {
	seed := [32]byte{1}
	rng, chance := rand.NewChaCha8(seed), rand.New(rand.NewPCG(1, 2))
	mem := vfstest.NewMem(1)
	w := &window{}
	defer w.close()
	summed := 0
	for i, size := range []int{64 << 10, 3*pieceSize + 4096, pieceSize, 12 << 20, pieceSize + 4096} {
		f, content := filled(t, mem, string(rune('a'+i)), size, uint64(i)<<30, rng)
		for range 3 { // a window goes back to a file's start, too
			w.open(f)
			for at := 0; at < size; {
				n := 1 + chance.IntN(min(size-at, []int{100, 5000, 300 << 10, 2 * pieceLead}[chance.IntN(4)]))
				if chance.IntN(10) == 0 {
					n = min(size-at, pieceLead+chance.IntN(76))
				}
				got, err := w.bytes(f.first()+Position(at), n)
				if err != nil {
					t.Fatalf("file of %d, %d bytes at %d: %v", size, n, at, err)
				}
				if !bytes.Equal(got, content[at:at+n]) {
					t.Fatalf("file of %d, %d bytes at %d: not what it holds", size, n, at)
				}
				skip := min(n, 76) // as for what stands before a payload
				if sum := w.sum(f.first()+Position(at+skip), n-skip); sum != 0 {
					if summed++; sum != crc.Sum(got[skip:]) {
						t.Fatalf("file of %d, %d bytes at %d: a wrong sum", size, n, at)
					}
				}
				at += chance.IntN(n + 1 + chance.IntN(2)*chance.IntN(pieceSize))
			}
		}
		if _, err := w.bytes(f.end()-1, 2); !errors.Is(err, meta.ErrCorrupt) {
			t.Errorf("past the end: %v", err)
		}
	}
	if summed == 0 {
		t.Error("nothing was summed ahead")
	}
}

// A piece that can't be read ahead is an error where it is looked at, not before.
func TestWindowMeetsAFailedReadInItsPlace(t *testing.T) {
	fault := vfstest.NewFault(vfstest.NewMem(1))
	f, content := filled(t, fault, "a", 4*pieceSize, 0, rand.NewChaCha8([32]byte{2}))
	broken := errors.New("unreadable")
	fault.Fail(vfstest.Rule{Kind: vfstest.OpRead, Match: func(o vfstest.Op) bool { return o.Off+int64(o.Len) > 2*pieceSize }, Count: -1, Err: broken})
	w := &window{}
	defer w.close()
	w.open(f)
	for at := 0; at < 2*pieceSize; at += 4096 {
		if got, err := w.bytes(Position(at), 4096); err != nil || !bytes.Equal(got, content[at:at+4096]) {
			t.Fatalf("at %d: %v", at, err)
		}
	}
	if _, err := w.bytes(2*pieceSize, 10); !errors.Is(err, broken) {
		t.Errorf("the unreadable part: %v", err)
	}
}

// flips gives what it reads for a single large frame with one bit wrong.
type flips struct{ vfs.File }

func (f flips) ReadAt(b []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(b, off)
	if n == 600<<10 {
		b[n/2] ^= 1
	}
	return n, err
}

// The sum is that of the bytes that were returned.
func TestASumIsOfTheBytesThatAreUsed(t *testing.T) {
	f, _ := filled(t, vfstest.NewMem(1), "a", 4*pieceSize, 0, rand.NewChaCha8([32]byte{2}))
	f.f = flips{f.f}
	w := &window{}
	defer w.close()
	w.open(f)
	if _, err := w.bytes(4096, 20); err != nil {
		t.Fatal(err)
	}
	b, err := w.bytes(4096, 600<<10)
	if err != nil {
		t.Fatal(err)
	}
	if sum := w.sum(4096+76, len(b)-76); sum != 0 && sum != crc.Sum(b[76:]) {
		t.Error("damaged bytes are vouched for by the sum of others")
	}
}
