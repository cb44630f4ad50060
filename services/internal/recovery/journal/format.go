package journal

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/meta/kvstore"
)

// Folder holds the journal's objects.
const Folder = "journal/"

const (
	magic = "varve journal 1 "
	// A part ends with the first row that takes it beyond partSize.
	partSize = 4 << 20
	maxPart  = 2 * partSize

	trailerLen = len("last 00000000\n")
)

// copies returns the suffixes of the two copies of a part.
func copies() [2]string { return [...]string{".a", ".b"} }

type entryID struct {
	generation      uint32
	revision, after meta.Revision
}

// compare puts a checkpoint after the other entries of its revision.
func (id entryID) compare(o entryID) int {
	return cmp.Or(cmp.Compare(id.generation, o.generation), cmp.Compare(id.revision, o.revision), cmp.Compare(o.after, id.after))
}

// partName returns the key of a part without the suffix.
func (id entryID) partName(n int) string {
	return fmt.Sprintf("%s%016x-%016x-%016x-%016x", Folder, id.generation, id.revision, id.after, n)
}

func parseKey(key string) (id entryID, ok bool) {
	var n int
	_, err := fmt.Sscanf(key, Folder+"%16x-%16x-%16x-%16x", &id.generation, &id.revision, &id.after, &n)
	suffix, ok := strings.CutPrefix(key, id.partName(n))
	return id, err == nil && ok && (suffix == copies()[0] || suffix == copies()[1])
}

type part struct {
	rows []kvstore.KeyValue
	last bool
}

func (p part) encode(name string) []byte {
	b := []byte(magic + name + "\n")
	for _, kv := range p.rows {
		b = fmt.Appendf(b, "%s\t%s\n", kv.Key, kv.Value)
	}
	if p.last {
		b = append(b, "last "...)
	} else {
		b = append(b, "more "...)
	}
	return fmt.Appendf(b, "%08x\n", crc.Sum(b))
}

// decodePart accepts only what encode has written under the same name. The rows alias data.
func decodePart(name string, data []byte) (p part, err error) {
	body, ok := bytes.CutPrefix(data, []byte(magic+name+"\n"))
	if end := len(body) - trailerLen; ok && end >= 0 {
		p.last = bytes.HasPrefix(body[end:], []byte("last"))
		for line := range bytes.Lines(body[:end]) {
			key, row, _ := bytes.Cut(bytes.TrimSuffix(line, []byte("\n")), []byte("\t"))
			p.rows = append(p.rows, kvstore.KeyValue{Key: string(key), Value: row})
		}
	}
	if !bytes.Equal(p.encode(name), data) {
		return part{}, meta.Errorf(meta.ErrCorrupt, "its header or its checksum does not match")
	}
	return p, nil
}
