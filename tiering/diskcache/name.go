package diskcache

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// nameFile holds the name of which its directory has the hash. It counts as nameCost bytes.
const nameFile, nameCost = "name", 4 << 10

// readName returns the name of the folder in a directory, if its file is there and is sound.
func readName(dir string) (folder string, ok bool) {
	b, err := os.ReadFile(filepath.Join(dir, nameFile))
	if err != nil {
		return "", false
	}
	return string(b), hash(string(b)) == filepath.Base(dir)
}

// writeName makes the directory of a folder and its name file, unless they exist.
func (c *Cache) writeName(folder string) error {
	dir := filepath.Join(c.opt.Dir, hash(folder))
	if _, ok := readName(dir); ok {
		return nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	c.used.Add(nameCost)
	return os.WriteFile(filepath.Join(dir, nameFile), []byte(folder), 0o600)
}

// Pruner removes the folders that are no longer wanted. Not safe for concurrent use.
type Pruner struct {
	c     *Cache
	names map[string]string // the folders that [Pruner.Folders] last found, by directory
}

// Pruner returns a pruner for the cache.
func (c *Cache) Pruner() *Pruner { return &Pruner{c: c} }

// Folders returns the names of all folders in the cache. It removes a folder whose name it cannot read, because
// its stream cannot be looked up.
func (p *Pruner) Folders() (folders []string, _ error) {
	if p.c == nil {
		return nil, nil
	}
	found, err := os.ReadDir(p.c.opt.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	names := make(map[string]string, len(found))
	var nameless []string
	for _, d := range found {
		folder, ok := p.names[d.Name()]
		if !ok {
			folder, ok = readName(filepath.Join(p.c.opt.Dir, d.Name()))
		}
		if ok {
			names[d.Name()] = folder
			folders = append(folders, folder)
		} else if d.IsDir() {
			nameless = append(nameless, d.Name())
		}
	}
	p.names = names
	return folders, p.remove(nameless)
}

// Remove removes all pieces of some folders.
func (p *Pruner) Remove(folders []string) error {
	dirs := make([]string, len(folders))
	for i, folder := range folders {
		dirs[i] = hash(folder)
	}
	return p.remove(dirs)
}

func (p *Pruner) remove(dirs []string) (err error) {
	if len(dirs) == 0 {
		return nil
	}
	p.c.call(func() {
		p.c.flush() // A waiting piece would bring its folder back.
		for _, dir := range dirs {
			err = errors.Join(err, os.RemoveAll(filepath.Join(p.c.opt.Dir, dir)))
		}
		p.c.trim(p.c.room()) // This counts the bytes again.
	})
	return err
}
