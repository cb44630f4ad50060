package api

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/security/access"
)

// The lists of this file read only the keys that the caller may see. The length of a page, its
// page token and the time that it takes therefore say nothing about other names.

// VisibleNamespaces is [catalog.Namespaces.List] for the namespaces in which p has a scope.
func (c *Core) VisibleNamespaces(ctx context.Context, by Caller, prefix, after string, size int) (rows []catalog.NamespaceRow, next string, err error) {
	names, all, err := c.Authority.VisibleNamespaces(ctx, by.Principal)
	if err != nil {
		return nil, "", err
	}
	if all {
		return c.Catalog.Namespaces().List(ctx, prefix, after, size)
	}
	for _, name := range names {
		if name <= after || !strings.HasPrefix(name, prefix) {
			continue
		}
		switch row, err := c.Catalog.Namespace(ctx, name); {
		case errors.Is(err, meta.ErrNotFound):
		case err != nil:
			return nil, "", err
		case len(rows) == size:
			return rows, rows[size-1].Name, nil
		default:
			rows = append(rows, row)
		}
	}
	return rows, "", nil
}

// NamespaceFilter returns a function that reports whether p has a scope in a namespace.
func (c *Core) NamespaceFilter(ctx context.Context, by Caller) (func(namespace string) bool, error) {
	names, all, err := c.Authority.VisibleNamespaces(ctx, by.Principal)
	return func(namespace string) bool { return all || slices.Contains(names, namespace) }, err
}

// VisibleStreams is [catalog.Streams.ListAll] for the streams that p may describe.
func (c *Core) VisibleStreams(ctx context.Context, by Caller, prefix string, after meta.StreamName, size int) (rows []catalog.StreamRow, more bool, err error) {
	targets, all, err := c.Authority.Visible(ctx, by.Principal)
	if err != nil {
		return nil, false, err
	}
	if all {
		return c.Catalog.Streams().ListAll(ctx, prefix, after, size)
	}
	for _, t := range targets {
		part, err := c.streamsOf(ctx, t, prefix, after, size+1)
		if err != nil {
			return nil, false, err
		}
		rows = append(rows, part...)
		slices.SortFunc(rows, func(a, b catalog.StreamRow) int { return strings.Compare(a.Name.Escaped(), b.Name.Escaped()) })
		rows = slices.CompactFunc(rows, func(a, b catalog.StreamRow) bool { return a.Name == b.Name })
		rows = rows[:min(len(rows), size+1)]
	}
	return rows[:min(len(rows), size)], len(rows) > size, nil
}

// streamsOf returns the first streams of a target that follow after and whose full names begin
// with prefix.
func (c *Core) streamsOf(ctx context.Context, t access.Target, prefix string, after meta.StreamName, limit int) ([]catalog.StreamRow, error) {
	first, cursor := meta.StreamName{Namespace: t.Namespace, Name: t.Name}, ""
	if after != (meta.StreamName{}) {
		cursor = after.Escaped()
	}
	switch {
	case strings.HasPrefix(first.String(), prefix):
	case t.Extent != access.OneStream && strings.HasPrefix(prefix, first.String()):
		first.Name = strings.TrimPrefix(prefix, t.Namespace+"/")
	default:
		return nil, nil
	}
	if cursor < first.Escaped() {
		after = meta.StreamName{}
	} else if t.Extent == access.OneStream || !strings.HasPrefix(cursor, first.Escaped()) {
		return nil, nil
	}
	if t.Extent != access.OneStream {
		rows, _, err := c.Catalog.Streams().ListAll(ctx, first.String(), after, limit)
		return rows, err
	}
	row, err := c.Catalog.Stream(ctx, first)
	if errors.Is(err, meta.ErrNotFound) || errors.Is(err, meta.ErrDeleted) {
		return nil, nil
	}
	return []catalog.StreamRow{row}, err
}
