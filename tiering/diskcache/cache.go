package diskcache

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash/maphash"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"
)

// Options shape a [Cache].
type Options struct {
	Dir   string                 // made by the first write; all that is in it is the cache's
	Limit int64                  // bytes on the disk; 0 for no cache
	Free  func() (uint64, error) // bytes that others could still write to that disk
	Now   func() time.Time
}

// Key names a piece: what begins at a place of an object. All pieces of a folder can be
// forgotten at once.
type Key struct {
	Folder, Object string
	At             int64
}

func (k Key) path(dir string) string {
	return filepath.Join(dir, hash(k.Folder), hash(fmt.Sprintf("%d %s", k.At, k.Object)))
}

func hash(s string) string {
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:hashBytes])
}

const hashBytes = 16

// Cache is a directory of pieces. Make it with [Open].
type Cache struct {
	opt   Options
	asked history
	puts  chan put
	calls chan func()
	stop  context.CancelFunc
	ended chan struct{}

	used                           atomic.Int64 // as far as the keeper knows: others may delete files
	hits, misses, damaged, written atomic.Uint64
}

type put struct {
	key  Key
	data []byte
}

// waiting is how many pieces may wait for the keeper. Further ones are not kept: they will
// be asked for again if they matter.
const waiting = 16

// Open begins to use a directory, and to remove what does not belong there or is too much.
func Open(o Options) *Cache {
	if o.Limit <= 0 {
		return nil
	}
	ctx, stop := context.WithCancel(context.Background())
	c := &Cache{opt: o, puts: make(chan put, waiting), calls: make(chan func()), stop: stop, ended: make(chan struct{})}
	c.asked = history{now: o.Now, seed: maphash.MakeSeed(), reach: o.Limit / 2, cost: c.cost}
	go c.keep(ctx)
	return c
}

// Close writes what waits to be written.
func (c *Cache) Close() {
	if c != nil {
		c.stop()
		<-c.ended
	}
}

// Get returns the n bytes of a piece if they are there and pass the check, else nil.
func (c *Cache) Get(k Key, n int64, check func([]byte) error) []byte {
	if c == nil {
		return nil
	}
	path := k.path(c.opt.Dir)
	b, err := c.read(path, n)
	if err == nil && check(b) == nil {
		c.hits.Add(1)
		return b
	}
	c.misses.Add(1)
	if !os.IsNotExist(err) {
		c.damaged.Add(1)
		_ = os.Remove(path) // or it is met again
	}
	return nil
}

func (c *Cache) read(path string, n int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if info.Size() != n {
		return nil, io.ErrUnexpectedEOF
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(f, b); err != nil {
		return nil, err
	}
	c.touch(path, info)
	return b, nil
}

// touch notes a use, to the minute.
func (c *Cache) touch(path string, info os.FileInfo) {
	if now := c.opt.Now(); now.Sub(info.ModTime()).Abs() > time.Minute {
		_ = os.Chtimes(path, now, now) // at worst it goes too early
	}
}

// Asked tells of a piece that somebody asked for. It is written, some time soon, if it is
// worth it. Data stays the caller's.
func (c *Cache) Asked(k Key, data []byte) {
	if c == nil || !c.asked.again(k, int64(len(data))) {
		return
	}
	select {
	case c.puts <- put{k, slices.Clone(data)}:
	default:
	}
}

// Knows reports whether a piece is there, or would be kept at the next request.
func (c *Cache) Knows(k Key) bool {
	if c == nil {
		return false
	}
	_, err := os.Stat(k.path(c.opt.Dir))
	return err == nil || c.asked.has(k)
}

// Passed is [Cache.Asked] for a piece of n bytes that nobody has whole.
func (c *Cache) Passed(k Key, n int64) {
	if c != nil {
		c.asked.again(k, n)
	}
}

// Forget removes all pieces of a folder.
func (c *Cache) Forget(folder string) {
	c.call(func() {
		c.flush() // or it would come back
		_ = os.RemoveAll(filepath.Join(c.opt.Dir, hash(folder)))
	})
}

// MakeRoom gives files up until the disk has that many bytes free, or there are none.
func (c *Cache) MakeRoom(bytes uint64) {
	c.call(func() {
		for before := int64(-1); c.used.Load() != before; {
			if free, err := c.opt.Free(); err != nil || free >= bytes {
				return
			}
			before = c.used.Load()
			c.trim(before / 2)
		}
	})
}

// call has the keeper run f, and waits for that.
func (c *Cache) call(f func()) {
	if c == nil {
		return
	}
	done := make(chan struct{})
	select {
	case c.calls <- func() { defer close(done); f() }:
		<-done
	case <-c.ended:
	}
}

// Stats are counts since Open, but for the first.
type Stats struct {
	Bytes                          int64 // taken on the disk now
	Hits, Misses, Damaged, Written uint64
}

// Stats returns the counts.
func (c *Cache) Stats() Stats {
	if c == nil {
		return Stats{}
	}
	return Stats{Bytes: c.used.Load(), Hits: c.hits.Load(), Misses: c.misses.Load(), Damaged: c.damaged.Load(), Written: c.written.Load()}
}
