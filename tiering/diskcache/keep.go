package diskcache

import (
	"cmp"
	"context"
	"encoding/hex"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// mostFiles bounds what looking at every file takes, in time and memory.
const mostFiles = 1 << 17

// cost is what a piece counts for: what it takes on the disk, with a part of its folder,
// and never so little that there could be more than mostFiles.
func (c *Cache) cost(bytes int64) int64 {
	const block = 4 << 10
	return max((bytes+2*block-1)/block*block, c.opt.Limit/mostFiles)
}

// keep is the keeper: it alone writes and removes.
func (c *Cache) keep(ctx context.Context) {
	defer close(c.ended)
	c.trim(c.room())
	look := time.NewTicker(time.Minute) // whether others have filled the disk
	defer look.Stop()
	for {
		select {
		case f := <-c.calls:
			f()
		case p := <-c.puts:
			c.put(p)
		case <-look.C:
			if room := c.room(); c.used.Load() > room {
				c.trim(room)
			}
		case <-ctx.Done():
			c.flush()
			return
		}
	}
}

// flush writes what waits. Only the keeper takes from puts.
func (c *Cache) flush() {
	for len(c.puts) > 0 {
		c.put(<-c.puts)
	}
}

// room is how much the cache may take now.
func (c *Cache) room() int64 {
	free, err := c.opt.Free()
	if err != nil {
		return c.opt.Limit
	}
	return min(c.opt.Limit, (int64(free)+c.used.Load())/4)
}

func (c *Cache) put(p put) {
	path := p.key.path(c.opt.Dir)
	if info, err := os.Lstat(path); err == nil {
		c.touch(path, info)
		return
	}
	room, cost := c.room(), c.cost(int64(len(p.data)))
	if cost > room/2 {
		return
	}
	if c.used.Load()+cost+nameCost > room {
		c.trim(room*9/10 - cost - nameCost)
	}
	if err := c.write(p.key, p.data); err != nil {
		c.trim(c.used.Load() / 2)
		return
	}
	c.used.Add(cost)
	c.written.Add(1)
}

// write makes a file that is whole as soon as it has its name. A crash of the machine may
// leave it with that name and without its bytes, which whoever reads it will notice.
func (c *Cache) write(k Key, data []byte) error {
	if err := c.writeName(k.Folder); err != nil {
		return err
	}
	unfinished, now := filepath.Join(c.opt.Dir, "new"), c.opt.Now()
	err := os.WriteFile(unfinished, data, 0o600)
	if err == nil {
		err = os.Chtimes(unfinished, now, now) // by the clock that uses are noted by
	}
	if err == nil {
		err = os.Rename(unfinished, k.path(c.opt.Dir))
	}
	if err != nil {
		_ = os.Remove(unfinished)
	}
	return err
}

// file is one that a trim has found.
type file struct {
	folder, name string
	cost         int64
	used         int64 // when last, in ns
	left         *int  // how many pieces its folder has
}

// trim removes the least recently used until the others count for no more than that.
func (c *Cache) trim(most int64) {
	files, total := c.list()
	slices.SortFunc(files, func(a, b file) int { return cmp.Compare(a.used, b.used) })
	for _, f := range files {
		if total <= most {
			break
		}
		if os.Remove(filepath.Join(f.folder, f.name)) == nil {
			total -= f.cost
			if *f.left--; *f.left == 0 {
				total -= nameCost
				_ = os.RemoveAll(f.folder)
			}
		}
	}
	c.used.Store(total)
}

// list finds all pieces, and removes whatever else there is: what a kill left half-written,
// and what other versions kept here.
func (c *Cache) list() (files []file, total int64) {
	folders, _ := os.ReadDir(c.opt.Dir) // none: nothing is cached
	for _, d := range folders {
		folder := filepath.Join(c.opt.Dir, d.Name())
		if !d.IsDir() || !isHash(d.Name()) {
			_ = os.RemoveAll(folder)
			continue
		}
		inside, _ := os.ReadDir(folder)
		pieces := new(int)
		for _, e := range inside {
			if e.Name() == nameFile && e.Type().IsRegular() {
				continue
			}
			info, err := e.Info()
			if err != nil || !info.Mode().IsRegular() || !isHash(e.Name()) {
				_ = os.RemoveAll(filepath.Join(folder, e.Name()))
				continue
			}
			files = append(files, file{folder, e.Name(), c.cost(info.Size()), info.ModTime().UnixNano(), pieces})
			*pieces++
			total += files[len(files)-1].cost
		}
		if *pieces == 0 {
			_ = os.RemoveAll(folder)
		} else {
			total += nameCost
		}
	}
	return files, total
}

func isHash(name string) bool {
	b, err := hex.DecodeString(name)
	return err == nil && len(b) == hashBytes
}
