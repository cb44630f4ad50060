package tableapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/table"
	"github.com/varve-io/varve/services/internal/security/access"
)

const (
	maxKeyPage = 10_000
	// keyPageBytes is the approximate size of a page of keys or of events. The shards of a table
	// share it, but each may return one entry of any size.
	keyPageBytes = 4 << 20
	// listedShards is how many shards a list asks at once.
	listedShards = 16
)

// ListKeysRequest selects one page of a table's keys.
type ListKeysRequest struct {
	Table     api.StreamRef
	Prefix    []byte
	PageSize  uint32 // Zero selects the default.
	PageToken string // From the previous page; empty for the first.
	KeysOnly  bool
	Shard     *uint32 // If set, only this shard is listed.
}

// KeyPage is a page of keys in byte order.
type KeyPage struct {
	Entries       []TableEntry
	NextPageToken string // Empty on the last page.
}

func keyToken(key []byte) string { return base64.RawURLEncoding.EncodeToString(key) }

// List returns one page of keys. Each key is read as by a get, but the page is not a snapshot.
func (s Tables) List(ctx context.Context, by api.Caller, r ListKeysRequest) (_ KeyPage, err error) {
	defer s.core.Complete(ctx, &err)
	n, want, err := s.core.AuthorizeStream(ctx, by, access.Read, r.Table)
	if err != nil {
		return KeyPage{}, err
	}
	after, err := base64.RawURLEncoding.DecodeString(r.PageToken)
	switch {
	case err != nil || len(after) > table.MaxKey:
		return KeyPage{}, meta.Invalidf("page token %.100q is not valid: use the one that the previous page returned", r.PageToken)
	case r.PageSize > maxKeyPage:
		return KeyPage{}, meta.Invalidf("page size %d is too large: the maximum is %d", r.PageSize, maxKeyPage)
	case len(r.Prefix) > table.MaxKey:
		return KeyPage{}, meta.Invalidf("the prefix has %d bytes: the maximum is %d", len(r.Prefix), table.MaxKey)
	}
	size := cmp.Or(int(r.PageSize), api.DefaultListSize)
	return onTable(ctx, s, by, n, want, func(t *api.Target) (KeyPage, error) {
		if err := s.core.AdmitOut(ctx, by, n.Namespace); err != nil {
			return KeyPage{}, err
		}
		if err := s.checkPlacement(ctx, by, t); err != nil {
			return KeyPage{}, err
		}
		keys := table.Range{Prefix: r.Prefix, After: after, Limit: size, MaxBytes: keyPageBytes / int(t.Shards), KeysOnly: r.KeysOnly}
		if r.Shard != nil {
			return s.listShard(ctx, by, t, *r.Shard, keys)
		}
		pages := make([]KeyPage, t.Shards)
		group, ctx := errgroup.WithContext(ctx)
		group.SetLimit(listedShards)
		for shard := range t.Shards {
			group.Go(func() (err error) {
				pages[shard], err = s.listShard(ctx, by, t, shard, keys)
				return err
			})
		}
		if err := group.Wait(); err != nil {
			return KeyPage{}, err
		}
		return mergeKeyPages(pages, size), nil
	})
}

func (s Tables) listShard(ctx context.Context, by api.Caller, t *api.Target, shard uint32, keys table.Range) (KeyPage, error) {
	if _, err := t.CheckShard(shard); err != nil {
		return KeyPage{}, err
	}
	entries, more, err := s.tables.List(ctx, shardConfig(t, shard), keys)
	s.chargeEntries(t.Name.Namespace, entries)
	page := KeyPage{Entries: entries}
	if more && err == nil {
		page.NextPageToken = keyToken(entries[len(entries)-1].Key)
	}
	return api.OrForward(s.core, by, page, err, func(leader Forwarder) (KeyPage, error) {
		return leader.ListKeys(ctx, ListKeysRequest{
			Table: t.Ref(), Prefix: keys.Prefix, PageSize: uint32(keys.Limit), PageToken: keyToken(keys.After), KeysOnly: keys.KeysOnly, Shard: &shard,
		})
	})
}

// mergeKeyPages merges one page of each shard. The result ends with the lowest key at which a
// shard's page was cut, because that shard may have more keys right after it.
func mergeKeyPages(pages []KeyPage, size int) KeyPage {
	var all []TableEntry
	var cut []byte
	for _, page := range pages {
		all = append(all, page.Entries...)
		if n := len(page.Entries); page.NextPageToken != "" && n > 0 && (cut == nil || bytes.Compare(page.Entries[n-1].Key, cut) < 0) {
			cut = page.Entries[n-1].Key
		}
	}
	slices.SortFunc(all, func(a, b TableEntry) int { return bytes.Compare(a.Key, b.Key) })
	total := 0
	for i, e := range all {
		total += len(e.Key) + len(e.Value)
		if bytes.Equal(e.Key, cut) || i+1 < len(all) && (i+1 == size || total >= keyPageBytes) {
			return KeyPage{all[:i+1], keyToken(e.Key)}
		}
	}
	return KeyPage{Entries: all}
}
