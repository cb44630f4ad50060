package diskcache

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
)

// Pruner removes the folders that are no longer wanted. Not safe for concurrent use.
type Pruner struct {
	c     *Cache
	kept  map[string]bool   // the directories that the last listing wanted
	names map[string]string // the folders that [Pruner.Folders] last found, by directory
}

// Pruner returns a pruner for the cache.
func (c *Cache) Pruner() *Pruner { return &Pruner{c: c} }

// Prune removes every folder for which list does not call keep. It calls list only if the
// cache holds a folder that is new since the last listing, or holds any and changed is set.
func (p *Pruner) Prune(changed bool, list func(keep func(folder string)) error) error {
	if p.c == nil {
		return nil
	}
	found, err := os.ReadDir(p.c.opt.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if changed {
		p.kept = nil
	}
	if !slices.ContainsFunc(found, func(d fs.DirEntry) bool { return d.IsDir() && !p.kept[d.Name()] }) {
		return nil
	}
	unwanted, kept := map[string]bool{}, map[string]bool{}
	for _, d := range found {
		if d.IsDir() {
			unwanted[d.Name()] = true
		}
	}
	err = list(func(folder string) {
		if name := hash(folder); unwanted[name] {
			delete(unwanted, name)
			kept[name] = true
		}
	})
	if err != nil {
		return err
	}
	p.kept = kept
	return p.remove(slices.Collect(maps.Keys(unwanted)))
}
