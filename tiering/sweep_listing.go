package tiering

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
)

const (
	// A listing that serves several incarnations gives up after a page, and listedPerName more objects for each.
	listedAtLeast, listedPerName = 999, 20
	// parallelListings is how many of them run at once.
	parallelListings = 32
)

// HaveObjects reports which of the given incarnations have objects of their own. It lists the common prefix of their
// keys, and divides them only if other streams have many objects there.
func HaveObjects(ctx context.Context, s *Store, incarnations []meta.Tombstone) (map[meta.Tombstone]bool, error) {
	var mu sync.Mutex
	found := map[meta.Tombstone]bool{}
	for _, folder := range []string{manifestFolder, streamFolder} {
		owners := map[string]meta.Tombstone{}
		for _, t := range incarnations {
			if !found[t] {
				owners[folder+streamPath(t.Stream)+"/"+meta.Hex(t.Through)+"/"] = t
			}
		}
		for groups := [][]string{slices.Sorted(maps.Keys(owners))}; len(owners) > 0 && len(groups) > 0; {
			var next [][]string
			listings, ctx := errgroup.WithContext(ctx)
			listings.SetLimit(parallelListings)
			for _, group := range groups {
				listings.Go(func() error {
					used, rest, err := listFolders(ctx, s, group)
					mu.Lock()
					defer mu.Unlock()
					for _, home := range used {
						found[owners[home]] = true
					}
					next = append(next, rest...)
					return err
				})
			}
			if err := listings.Wait(); err != nil {
				return nil, err
			}
			groups = next
		}
	}
	return found, nil
}

// listFolders returns those of some sorted folders that are not empty, or else smaller groups to list instead.
func listFolders(ctx context.Context, s *Store, folders []string) (used []string, groups [][]string, _ error) {
	prefix := folders[0]
	for !strings.HasPrefix(folders[len(folders)-1], prefix) {
		prefix = prefix[:len(prefix)-1]
	}
	left := listedAtLeast + listedPerName*len(folders)
	for info, err := range s.bucket.List(ctx, prefix, "") {
		if err == nil && bucket.CheckKey(info.Key) != nil { // No purge deletes it.
			continue
		}
		if err != nil || len(folders) == 1 {
			return folders, nil, err
		}
		if left--; left < 0 {
			byNext := map[byte][]string{}
			for _, f := range folders {
				byNext[f[len(prefix)]] = append(byNext[f[len(prefix)]], f)
			}
			return nil, slices.Collect(maps.Values(byNext)), nil
		}
		if i, _ := slices.BinarySearch(folders, info.Key); i > 0 && strings.HasPrefix(info.Key, folders[i-1]) {
			used = append(used, folders[i-1])
		}
	}
	return used, nil, nil
}
