package owner

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
)

const archivedSuffix = ".archived"

// Archived says that the bucket has every entry that a cluster had acknowledged before a time. It stays
// true for ever, so an older note may overwrite a newer one.
type Archived struct {
	Before  meta.Micros
	Brokers int // how many brokers the cluster had
}

const archivedFormat = "varve archived 1 %d %d"

func (a Archived) encode() []byte {
	text := fmt.Appendf(nil, archivedFormat, a.Before, a.Brokers)
	return fmt.Appendf(text, " %08x\n", crc32.Checksum(text, crc32.MakeTable(crc32.Castagnoli)))
}

// Put stores the note of a generation.
func (a Archived) Put(ctx context.Context, b bucket.Bucket, generation uint32) error {
	key := fmt.Sprintf("%s%016x-all%s", Folder, generation, archivedSuffix)
	_, err := b.Put(ctx, key, bucket.Bytes(a.encode()), bucket.PutOptions{})
	return err
}

// ReadArchived returns the note of each generation that has a readable one.
func ReadArchived(ctx context.Context, b bucket.Bucket) (map[uint32]Archived, error) {
	all := map[uint32]Archived{}
	for info, err := range b.List(ctx, Folder, "") {
		if err != nil {
			return nil, err
		}
		if !strings.HasSuffix(info.Key, archivedSuffix) {
			continue
		}
		data, _, err := b.Load(ctx, info.Key, maxNoteSize)
		if errors.Is(err, bucket.ErrNotExist) || errors.Is(err, meta.ErrCorrupt) {
			continue
		}
		if err != nil {
			return nil, err
		}
		var a Archived
		_, _ = fmt.Sscanf(string(data), archivedFormat, &a.Before, &a.Brokers) // The comparison finds any damage.
		if string(data) == string(a.encode()) {
			all[generationOf(info.Key)] = a
		}
	}
	return all, nil
}
