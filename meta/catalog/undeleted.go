package catalog

import (
	"context"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
)

const (
	// dirUndeleted has the row of each stream with [StreamConfig.CopyOf] again, as it was at its creation.
	dirUndeleted = "undeleted/"
	// maxCopyOf bounds the names in [StreamConfig.CopyOf], because every manifest repeats the row.
	maxCopyOf = 8
)

func undeletedKey(row StreamRow) string {
	return dirUndeleted + row.Name.Escaped() + "/" + meta.Hex(row.Incarnation)
}

// indexUndeleted returns the operations that list a stream if it is a copy of one with another name.
func indexUndeleted(row StreamRow) []Op {
	if row.Config.CopyOf == "" {
		return nil
	}
	return []Op{{Key: undeletedKey(row), Value: EncodeStream(row)}}
}

// CopyOfAs returns [StreamConfig.CopyOf] for an undelete of this stream under a name. Of a long chain of copies, it
// keeps the first names and the last one.
func (r StreamRow) CopyOfAs(as meta.StreamName) string {
	names := strings.Fields(r.Config.CopyOf)
	names = append(names[:min(len(names), maxCopyOf-1)], r.Name.String())
	return strings.Join(slices.DeleteFunc(names, func(name string) bool { return name == as.String() }), " ")
}

// UndeletedCopies returns the streams that undeletes have made of streams with any of some names, under other names.
func (c *Catalog) UndeletedCopies(ctx context.Context, originals []meta.StreamName) ([]meta.StreamName, error) {
	items, _, err := readAll(ctx, c.kv, dirUndeleted)
	if err != nil {
		return nil, err
	}
	var copies []meta.StreamName
	for _, kv := range items {
		row, err := DecodeStream(kv.Value)
		if err != nil {
			return nil, corrupt(kv, err)
		}
		names := strings.Fields(row.Config.CopyOf)
		if slices.ContainsFunc(originals, func(n meta.StreamName) bool { return slices.Contains(names, n.String()) }) {
			copies = append(copies, row.Name)
		}
	}
	return copies, nil
}
