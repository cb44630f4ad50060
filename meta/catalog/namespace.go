package catalog

import (
	"context"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Namespaces creates, changes, deletes and lists namespaces. [Catalog.Namespace] reads a single one.
type Namespaces struct{ c *Catalog }

// Create makes a namespace. A repeated request (same non-empty id) gets
// the row it made before. Errors: meta.ErrExists, meta.ErrInvalid.
func (x Namespaces) Create(ctx context.Context, name string, cfg NamespaceConfig, request string) (NamespaceRow, error) {
	if err := meta.ValidateNamespace(name); err != nil {
		return NamespaceRow{}, err
	}
	if err := cfg.Validate(); err != nil {
		return NamespaceRow{}, err
	}
	if request == "" {
		request = token()
	}
	row := NamespaceRow{Name: name, Config: cfg, Created: meta.MicrosOf(x.c.opt.Now()), Request: request}
	return change(ctx, x.c, "create namespace "+name, func() (NamespaceRow, error) {
		key := namespaceKey(name)
		kv, found, _, err := x.c.kv.Get(ctx, key)
		if err != nil {
			return NamespaceRow{}, err
		}
		if found {
			old, err := decodeNamespace(kv)
			if err == nil && old.Request != request {
				err = meta.Errorf(meta.ErrExists, "namespace %s exists already", name)
			}
			return old, err
		}
		r, err := x.c.commitJournaled(ctx, kvstore.Transaction{
			If:   []kvstore.Compare{{Kind: kvstore.CompareMod, Key: key}},
			Then: []kvstore.Op{{Key: key, Value: encodeNamespace(row)}},
		})
		if err == nil && !r.Applied {
			err = errRaced
		}
		row.Revision = r.Revision
		return row, err
	})
}

// level returns the format level of a namespace's row.
func (c NamespaceConfig) level() uint16 {
	if c.RequireGroupScopes {
		return migrationLevel
	}
	if c.DefaultTTL != 0 {
		return historyLevel
	}
	return Level
}

// Namespace reads one namespace; meta.ErrNotFound when there is none.
func (c *Catalog) Namespace(ctx context.Context, name string) (NamespaceRow, error) {
	if name == meta.InternalNamespace {
		return NamespaceRow{Name: name}, nil // It always exists, and has no row.
	}
	if err := meta.ValidateNamespace(name); err != nil {
		return NamespaceRow{}, err
	}
	kv, found, _, err := c.kv.Get(ctx, namespaceKey(name))
	if err != nil {
		return NamespaceRow{}, err
	}
	if !found {
		return NamespaceRow{}, meta.Errorf(meta.ErrNotFound, "namespace %s does not exist", name)
	}
	return c.memos.namespace.decode(kv, decodeNamespace)
}

// Update replaces a namespace's settings. at is the revision the caller
// read; 0 means whatever is there. Errors: meta.ErrNotFound, meta.ErrConflict.
func (x Namespaces) Update(ctx context.Context, name string, cfg NamespaceConfig, at meta.Revision) (NamespaceRow, error) {
	if err := cfg.Validate(); err != nil {
		return NamespaceRow{}, err
	}
	return update(ctx, x.c, "update namespace "+name, func() (NamespaceRow, error) {
		row, err := x.c.Namespace(ctx, name)
		if err != nil || row.Config.Equal(cfg) {
			return row, err
		}
		if at != 0 && row.Revision != at {
			return row, meta.Errorf(meta.ErrConflict, "namespace %s was changed by another request: read it again", name)
		}
		read := kvstore.Unchanged(namespaceKey(name), row.Revision, encodeNamespace(row))
		noted := noteRetention(name, row.Config.Defaults, cfg.Defaults)
		row.Config = cfg
		r, err := x.c.commitJournaled(ctx, kvstore.Transaction{
			If:   read,
			Then: append(noted, kvstore.Op{Key: namespaceKey(name), Value: encodeNamespace(row)}),
		})
		if err == nil && !r.Applied {
			err = errRaced
		}
		row.Revision = r.Revision
		return row, err
	})
}

// Delete removes an empty namespace; with a stream in it, also one that
// is being created at the same moment, it is refused (meta.ErrInvalid).
func (x Namespaces) Delete(ctx context.Context, name string) error {
	tried := false
	_, err := change(ctx, x.c, "delete namespace "+name, func() (struct{}, error) {
		none := struct{}{}
		row, err := x.c.Namespace(ctx, name)
		if err != nil {
			if tried && isNotFound(err) {
				err = nil // an earlier attempt whose answer was lost did it
			}
			return none, err
		}
		p, err := x.c.kv.Range(ctx, kvstore.RangeRequest{Prefix: dirStreams + name + "/", Limit: 1})
		if err != nil {
			return none, err
		}
		if len(p.Items) > 0 {
			first := strings.ReplaceAll(strings.TrimPrefix(p.Items[0].Key, dirStreams), "~", "/")
			return none, meta.Invalidf("namespace %s is not empty: it holds %s; delete its streams first", name, first)
		}
		guards := kvstore.Unchanged(namespaceKey(name), row.Revision, encodeNamespace(row))
		if !x.c.opt.Twins.NamespaceDeleteUnguarded {
			guards = append(guards, kvstore.Compare{Kind: kvstore.CompareEmpty, Key: dirStreams + name + "/"})
		}
		r, err := x.c.commitJournaled(ctx, kvstore.Transaction{If: guards, Then: []kvstore.Op{{Key: namespaceKey(name), Delete: true}}})
		if err == nil && !r.Applied {
			return none, errRaced
		}
		tried = tried || isUnknown(err)
		return none, err
	})
	return err
}

// List lists namespaces by name, from the first one after `after`, at most
// limit (0 means 1,000). next is the cursor of the following page, "" at the end.
func (x Namespaces) List(ctx context.Context, prefix, after string, limit int) (rows []NamespaceRow, next string, err error) {
	items, more, err := x.c.list(ctx, dirNamespaces, prefix, after, limit)
	if err != nil {
		return nil, "", err
	}
	for _, kv := range items {
		row, err := decodeNamespace(kv)
		if err != nil {
			return nil, "", err
		}
		rows = append(rows, row)
	}
	if more {
		next = rows[len(rows)-1].Name
	}
	return rows, next, nil
}
