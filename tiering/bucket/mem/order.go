package mem

import (
	"slices"
	"strings"

	"github.com/varve-io/varve/tiering/bucket"
)

// NewFolderOrdered returns an empty bucket that lists folder by folder, as SeaweedFS
// does: "log/x" comes before "log-2/x", although a hyphen sorts before a slash.
func NewFolderOrdered(name string) *Bucket {
	b := New(name)
	b.byFolder = true
	return b
}

func compareByFolder(a, b string) int {
	return slices.Compare(strings.Split(a, "/"), strings.Split(b, "/"))
}

// folderPage is listPage for a bucket that lists folder by folder. The caller holds mu.
func (b *Bucket) folderPage(prefix, after string) []bucket.Info {
	var out []bucket.Info
	i, _ := slices.BinarySearch(b.keys, prefix)
	for ; i < len(b.keys) && strings.HasPrefix(b.keys[i], prefix); i++ {
		if key := b.keys[i]; compareByFolder(key, after) > 0 {
			out = append(out, bucket.Info{Key: key, Size: int64(len(b.objects[key].data))})
		}
	}
	slices.SortFunc(out, func(x, y bucket.Info) int { return compareByFolder(x.Key, y.Key) })
	return out[:min(len(out), page)]
}
