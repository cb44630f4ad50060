package catalog

import (
	"context"
	"errors"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// This file has the reads and writes that several subjects share.

// recoveryWire wraps a row of format level 3.
type recoveryWire[T any] struct {
	Level uint16 `json:"level"`
	Row   T      `json:"row"`
}

func putRow[T any](key string, row T) kvstore.Op {
	return kvstore.Op{Key: key, Value: encode(recoveryWire[T]{recoveryLevel, row})}
}

func decodeRow[T any](kv kvstore.KeyValue) (T, error) {
	w, err := decode(kv, recoveryLevel, func(w *recoveryWire[T]) uint16 { return w.Level })
	return w.Row, err
}

// getRow returns a row, which is zero if it is absent, and the condition that it has not changed.
func getRow[T any](ctx context.Context, c *Catalog, key string) (row T, same []kvstore.Compare, err error) {
	kv, found, _, err := c.kv.Get(ctx, key)
	if err == nil && found {
		row, err = decodeRow[T](kv)
	}
	return row, kvstore.Unchanged(key, kv.Mod, kv.Value), err
}

// listRows decodes all rows under a prefix.
func listRows[T any](ctx context.Context, c *Catalog, prefix string, decode func(kvstore.KeyValue) (T, error)) (rows []T, err error) {
	items, _, err := readAll(ctx, c.kv, prefix)
	for i := 0; i < len(items) && err == nil; i++ {
		err = push(&rows, items[i], decode)
	}
	return rows, err
}

// storedText bounds a message, and makes it valid UTF-8 so that its encoding is canonical.
func storedText(s string) string { return strings.ToValidUTF8(s[:min(len(s), 2000)], "?") }

// apply commits the transaction that prepare returns, unless that has no operations. It prepares
// it again after a conflict or an unknown outcome.
func (c *Catalog) apply(ctx context.Context, what string, prepare func() (kvstore.Transaction, error)) error {
	_, err := change(ctx, c, what, func() (kvstore.Result, error) {
		t, err := prepare()
		if err != nil || len(t.Then) == 0 {
			return kvstore.Result{}, err
		}
		r, err := c.commitJournaled(ctx, t)
		if err == nil && !r.Applied {
			err = errRaced
		}
		return r, err
	})
	return err
}

func (c *Catalog) write(ctx context.Context, op kvstore.Op) error {
	return c.apply(ctx, "write "+op.Key, func() (kvstore.Transaction, error) { return kvstore.Transaction{Then: []kvstore.Op{op}}, nil })
}

// putOnce writes a key unless it exists, and returns its value.
func (c *Catalog) putOnce(ctx context.Context, key, value string) (string, error) {
	return change(ctx, c, "write "+key, func() (string, error) {
		r, err := c.commit(ctx, kvstore.Transaction{If: kvstore.Unchanged(key, 0, nil), Then: []kvstore.Op{{Key: key, Value: []byte(value)}}})
		if err != nil || r.Applied {
			return value, err
		}
		if kv, found := r.Found[key]; found {
			return string(kv.Value), nil
		}
		return "", errRaced
	})
}

// counter reads a counter and prepares its increment.
func (c *Catalog) counter(ctx context.Context, key string) (now uint64, guard []kvstore.Compare, put kvstore.Op, err error) {
	kv, found, _, err := c.kv.Get(ctx, key)
	if err != nil {
		return 0, guard, put, err
	}
	if found {
		if now, err = decodeNumber(kv); err != nil {
			return 0, guard, put, err
		}
	}
	return now, kvstore.Unchanged(key, kv.Mod, kv.Value), kvstore.Op{Key: key, Value: encodeNumber(now + 1)}, nil
}

// list reads one page below dir.
func (c *Catalog) list(ctx context.Context, dir, prefix, after string, limit int) ([]kvstore.KeyValue, bool, error) {
	const usual = 1000
	if limit <= 0 || limit > kvstore.MaxPage {
		limit = usual
	}
	r := kvstore.RangeRequest{Prefix: dir + prefix, Limit: limit}
	if after != "" {
		r.After = dir + after
	}
	p, err := c.kv.Range(ctx, r)
	return p.Items, p.More, err
}

// readAll reads everything below a prefix at one revision, page by page; a
// compaction between two pages starts it over.
func readAll(ctx context.Context, kv kvstore.KV, prefix string) ([]kvstore.KeyValue, meta.Revision, error) {
	for {
		items, at, err := readOnce(ctx, kv, prefix, 0)
		if errors.Is(err, kvstore.ErrCompacted) {
			continue
		}
		return items, at, err
	}
}

func readOnce(ctx context.Context, kv kvstore.KV, prefix string, at meta.Revision) ([]kvstore.KeyValue, meta.Revision, error) {
	var all []kvstore.KeyValue
	r := kvstore.RangeRequest{Prefix: prefix, Limit: 1000, Revision: at}
	for {
		p, err := kv.Range(ctx, r)
		if err != nil {
			return nil, 0, err
		}
		all = append(all, p.Items...)
		if !p.More {
			return all, p.Revision, nil
		}
		r.Revision, r.After = p.Revision, p.Items[len(p.Items)-1].Key
	}
}
