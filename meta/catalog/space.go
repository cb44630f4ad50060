package catalog

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// This file decides who may write to a catalog that has used its quota:
//
//   - What the cluster needs to keep running, such as the registration of a broker, is never refused.
//   - The namespace that holds the most gets no new streams or shards.
//   - Another namespace may use a part of the store's reserve, which is larger the less it holds.

// rowOverhead is about what the store needs for a row besides its key and its value.
const rowOverhead = 64

// tenantDirs are the folders whose size depends on what clients do. A stream's name follows each.
var tenantDirs = [...]string{dirStreams, dirShards, dirTombstones, dirPurges, dirPurgeChecks, dirPackPurges, dirPurged, dirLifetimes}

// freeGrowth is by how much a row may grow in a full catalog. It lets a stream be closed or get a retention.
const freeGrowth = 128

// newRow returns the key of a row that a transaction creates or enlarges for a client, or "".
func newRow(t kvstore.Transaction) string {
	for _, c := range t.If {
		dir := c.Key[:strings.IndexByte(c.Key, '/')+1]
		creates := c.Kind == kvstore.CompareMod && c.Revision == 0 && (dir == dirStreams || dir == dirShards || dir == dirNamespaces)
		if !creates && (c.Kind != kvstore.CompareValue || dir != dirStreams) {
			continue
		}
		grows := func(op kvstore.Op) bool {
			return op.Key == c.Key && (creates || len(op.Value) > len(c.Value)+freeGrowth)
		}
		if slices.ContainsFunc(t.Then, grows) && scopeOf(c.Key, dir).Account() != "" {
			return c.Key
		}
	}
	return ""
}

// commitWithinQuota commits a transaction by the rules of this file.
func (c *Catalog) commitWithinQuota(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	key := newRow(t)
	t.Essential, t.Grows = key == "", key != ""
	r, err := c.kv.Commit(ctx, t)
	if t.Essential || !errors.Is(err, meta.ErrExhausted) {
		return r, err
	}
	t.Reserve = 0.25 // A new namespace has no account yet.
	for _, dir := range [...]string{dirStreams, dirShards} {
		if strings.HasPrefix(key, dir) {
			t.Reserve = c.space.share(ctx, c, scopeOf(key, dir).Account())
		}
	}
	if t.Reserve == 0 {
		return r, err
	}
	return c.kv.Commit(ctx, t)
}

// spaceWait is how long after the start of a measurement requests wait for it. Later ones use the last result, and
// without one they get nothing of the reserve.
const spaceWait = time.Second

// spaceByAccount caches how much of a full catalog each namespace holds.
type spaceByAccount struct {
	mu        sync.Mutex
	measuring chan struct{} // Closed at the end of the measurement in progress, or nil.
	began     time.Time
	expires   time.Time
	bytes     map[string]uint64
	most      uint64
}

// share returns the part of the reserve that an account may use.
func (s *spaceByAccount) share(ctx context.Context, c *Catalog, account string) float64 {
	if measured, until := s.refresh(c); measured != nil {
		select {
		case <-measured:
		case <-time.After(time.Until(until)):
		case <-ctx.Done():
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.most == 0 {
		return 0
	}
	return 1 - float64(s.bytes[account])/float64(s.most)
}

// refresh starts a measurement if one is due. It returns what the caller should wait for, if anything.
func (s *spaceByAccount) refresh(c *Catalog) (measured <-chan struct{}, until time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	due := s.measuring == nil && !time.Now().Before(s.expires)
	if due {
		s.measuring = make(chan struct{})
		s.began = time.Now()
		go s.measure(c) // The result is for later calls too. Closing the store ends it.
	}
	if due || s.bytes == nil {
		return s.measuring, s.began.Add(spaceWait)
	}
	return nil, until
}

func (s *spaceByAccount) measure(c *Catalog) {
	ctx, cancel := context.WithTimeout(context.Background(), recountTimeout)
	defer cancel()
	bytes, most, rows := map[string]uint64{}, uint64(0), 0
	err := c.eachRow(ctx, tenantDirs[:], []string{""}, func(dir string, kv kvstore.KeyValue) {
		account := scopeOf(kv.Key, dir).Account()
		bytes[account] += rowBytes(kv)
		most = max(most, bytes[account])
		rows++
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	rest := 10 * time.Since(s.began)
	if err == nil {
		s.bytes, s.most = bytes, most
		if rows > len(tenantDirs)*inlineRows {
			rest = restFactor * time.Since(s.began)
		}
	}
	s.expires = time.Now().Add(max(time.Second, rest))
	close(s.measuring)
	s.measuring = nil
}

func rowBytes(kv kvstore.KeyValue) uint64 { return uint64(rowOverhead + len(kv.Key) + len(kv.Value)) }

// eachRow visits the rows with one of the prefixes in some folders. It reads each page at the newest
// revision, because a full catalog keeps no history.
func (c *Catalog) eachRow(ctx context.Context, dirs, prefixes []string, visit func(dir string, kv kvstore.KeyValue)) error {
	for _, dir := range dirs {
		for _, prefix := range prefixes {
			for r, more := (kvstore.RangeRequest{Prefix: dir + prefix}), true; more; {
				page, err := c.kv.Range(ctx, r)
				if err != nil {
					return err
				}
				for _, kv := range page.Items {
					visit(dir, kv)
					r.After = kv.Key
				}
				more = page.More
			}
		}
	}
	return nil
}
