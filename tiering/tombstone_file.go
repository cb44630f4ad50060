package tiering

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/internal/stall"
)

// A tombstone file is gzip of this text, and is stored twice:
//
//	varve tombstones 1
//	<namespace>/<name> TAB <incarnation>     one line for each name, in order
const (
	tombstoneFileFolder = tombstoneFolder + "~files/" // No namespace has this name.
	tombstoneFileMagic  = "varve tombstones 1\n"

	maxTombstoneFile     = 128 << 20
	tombstoneFileTimeout = 2 * time.Minute
)

// TombstoneFile names an immutable file of tombstones.
type TombstoneFile struct {
	// Number is 0 for a batch of recent deletes. Folded files are numbered from 1, without gaps.
	Number uint32
	// A folded file is replaced by one of the same number and generation with a higher version.
	Generation, Version uint32
	Through             meta.Incarnation // The highest in the file.
	Checksum            uint64           // The first bytes of the object's SHA-256.
}

// String returns the key without the suffix of a copy. A file sorts after those that it replaces.
func (f TombstoneFile) String() string {
	return fmt.Sprintf("%s%08x-%08x-%08x-%016x-%016x", tombstoneFileFolder, f.Number, f.Generation, f.Version, uint64(f.Through), f.Checksum)
}

// Keys returns the keys of both copies.
func (f TombstoneFile) Keys() []string { return []string{f.String() + ".a", f.String() + ".b"} }

// Replaces reports whether f is a later version of another file.
func (f TombstoneFile) Replaces(old TombstoneFile) bool {
	return f.Number == old.Number && f.Generation == old.Generation && f.Version > old.Version
}

// ParseTombstoneFile accepts the results of [TombstoneFile.String] and [TombstoneFile.Keys].
func ParseTombstoneFile(key string) (f TombstoneFile, ok bool) {
	_, err := fmt.Sscanf(key, tombstoneFileFolder+"%8x-%8x-%8x-%16x-%16x", &f.Number, &f.Generation, &f.Version, (*uint64)(&f.Through), &f.Checksum)
	return f, err == nil && (key == f.String() || slices.Contains(f.Keys(), key))
}

// TombstoneSet is a tombstone file with its content.
type TombstoneSet struct {
	TombstoneFile
	Tombstones []meta.Tombstone // The highest of each name, in order.
	Damaged    []Finding        // The copies that were found missing or corrupt.
	data       []byte
}

// NewTombstoneSet encodes tombstones as a file with the number, generation and version of f.
func NewTombstoneSet(f TombstoneFile, tombstones []meta.Tombstone) *TombstoneSet {
	tombstones = slices.SortedFunc(slices.Values(tombstones), func(a, b meta.Tombstone) int {
		return cmp.Or(a.Stream.Compare(b.Stream), cmp.Compare(b.Through, a.Through))
	})
	tombstones = slices.CompactFunc(tombstones, func(a, b meta.Tombstone) bool { return a.Stream == b.Stream })
	text := []byte(tombstoneFileMagic)
	for _, t := range tombstones {
		text = fmt.Appendf(text, "%s\t%s\n", t.Stream, meta.Hex(t.Through))
		f.Through = max(f.Through, t.Through)
	}
	var data bytes.Buffer
	w := gzip.NewWriter(&data)
	_, _ = w.Write(text) // A buffer does not fail.
	_ = w.Close()
	f.Checksum = checksum64(data.Bytes())
	return &TombstoneSet{TombstoneFile: f, Tombstones: tombstones, data: data.Bytes()}
}

func checksum64(data []byte) uint64 {
	sum := sha256.Sum256(data)
	return binary.BigEndian.Uint64(sum[:])
}

func decodeTombstoneFile(data []byte) (tombstones []meta.Tombstone, _ error) {
	var text bytes.Buffer
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err == nil {
		_, err = text.ReadFrom(io.LimitReader(r, maxTombstoneFile))
	}
	if err != nil || text.Len() == maxTombstoneFile {
		return nil, meta.Errorf(meta.ErrCorrupt, "it cannot be decompressed")
	}
	lines, ok := bytes.CutPrefix(text.Bytes(), []byte(tombstoneFileMagic))
	if !ok {
		return nil, meta.Errorf(meta.ErrFormatLevel, "a file of tombstones needs a later release")
	}
	for line := range bytes.Lines(lines) {
		name, through, _ := strings.Cut(strings.TrimSuffix(string(line), "\n"), "\t")
		var t meta.Tombstone
		if t.Stream, err = meta.ParseAnyStreamName(name); err == nil {
			t.Through, err = meta.ParseHex[meta.Incarnation](through)
		}
		if err != nil {
			return nil, meta.Errorf(meta.ErrCorrupt, "line %d: %v", len(tombstones)+2, err)
		}
		tombstones = append(tombstones, t)
	}
	return tombstones, nil
}

// Put stores both copies. It can be repeated, and replaces a damaged copy.
func (t *TombstoneSet) Put(ctx context.Context, s *Store) error {
	ctx, cancel := stall.WithTimeout(ctx, tombstoneFileTimeout)
	defer cancel()
	var puts errgroup.Group
	for _, key := range t.Keys() {
		puts.Go(func() error {
			put := func() (bucket.Info, error) { return s.bucket.Put(ctx, key, bucket.Bytes(t.data), bucket.PutOptions{}) }
			_, err := retry(ctx, s.client, 0, put, untilRefused(), nil)
			return err
		})
	}
	return puts.Wait()
}

// Load reads a file from its first sound copy, and with both also checks the other one. If there is none, the
// error is a [meta.ErrCorrupt], or else a [bucket.ErrNotExist].
func (f TombstoneFile) Load(ctx context.Context, s *Store, both bool) (*TombstoneSet, error) {
	return f.load(ctx, bucketReader{s.bucket}, both)
}

func (f TombstoneFile) load(ctx context.Context, src Source, both bool) (*TombstoneSet, error) {
	set, kind := &TombstoneSet{TombstoneFile: f}, bucket.ErrNotExist
	var failure error
	for _, key := range f.Keys() {
		var data bytes.Buffer
		err := src.Read(ctx, key, &capped{&data, maxTombstoneFile})
		if sum := checksum64(data.Bytes()); err == nil && sum != f.Checksum {
			err = meta.Errorf(meta.ErrCorrupt, "checksum mismatch: got %016x, want %016x", sum, f.Checksum)
		}
		if err == nil && set.data == nil {
			set.Tombstones, err = decodeTombstoneFile(data.Bytes())
		}
		switch {
		case err == nil:
			set.data = data.Bytes()
			if !both {
				return set, nil
			}
		case missing(err):
			set.Damaged = append(set.Damaged, Finding{Fault: FaultMissing, Key: key, Detail: "only its other copy exists"})
		case errors.Is(err, meta.ErrCorrupt), errors.Is(err, bucket.ErrTooLarge):
			set.Damaged, kind = append(set.Damaged, Finding{Fault: FaultCorrupt, Key: key, Detail: err.Error()}), meta.ErrCorrupt
		default:
			failure = err
		}
	}
	if failure != nil {
		return nil, failure
	}
	if set.data == nil {
		return nil, meta.Errorf(kind, "both copies of %s are missing or damaged", f)
	}
	return set, nil
}
