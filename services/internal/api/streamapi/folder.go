package streamapi

import (
	"cmp"
	"context"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

// Folders holds the operation that lists streams by the slashes in their names.
type Folders struct{ core *api.Core }

// NewFolders returns the operation.
func NewFolders(core *api.Core) Folders { return Folders{core} }

// FolderEntry is a stream or a folder.
type FolderEntry struct {
	Name   string      // With the namespace. That of a folder ends in a slash.
	Stream *api.Stream // It is nil for a folder.
}

// List returns one page of the streams and folders directly under a prefix of full names, and the token of the next page.
// That is the name of the last entry, or empty at the end. The namespaces are the folders at the top. The caller sees
// a folder if it may describe a stream in it.
func (f Folders) List(ctx context.Context, by api.Caller, r api.ListRequest) ([]FolderEntry, string, error) {
	namespace, prefix, nested := strings.Cut(r.Prefix, "/")
	if !nested {
		return f.listNamespaces(ctx, by, r)
	}
	if err := f.core.AuthorizeNamespace(ctx, by, access.Describe, namespace); err != nil {
		return nil, "", err
	}
	if err := validateFolderToken(r); err != nil {
		return nil, "", err
	}
	r.Prefix, r.PageToken = prefix, strings.TrimPrefix(r.PageToken, namespace+"/")
	size, err := r.Validate()
	if err != nil {
		return nil, "", err
	}
	ns, err := f.core.Catalog.Namespace(ctx, namespace)
	if err != nil {
		return nil, "", err
	}
	ranges, err := api.VisibleRanges(ctx, f.core, by, catalog.NameRange{Namespace: namespace, Prefix: prefix})
	if err != nil {
		return nil, "", err
	}
	var entries []FolderEntry
	folder := f.core.Catalog.Streams().Folder(namespace, prefix)
	for found, err := range folder.Entries(ctx, ranges, r.PageToken) {
		if err != nil {
			return nil, "", err
		}
		if len(entries) == size {
			return entries, entries[size-1].Name, nil
		}
		entry := FolderEntry{Name: namespace + "/" + found.Name}
		if !found.IsFolder() {
			entry.Stream = new(f.core.Broker.Streams().Effective(found.Stream, ns.Config))
		}
		entries = append(entries, entry)
	}
	return entries, "", nil
}

func (f Folders) listNamespaces(ctx context.Context, by api.Caller, r api.ListRequest) ([]FolderEntry, string, error) {
	if err := f.core.Authorize(ctx, by, access.Action{Verb: access.Describe}); err != nil {
		return nil, "", err
	}
	size, err := r.Validate()
	if err := cmp.Or(err, validateFolderToken(r)); err != nil {
		return nil, "", err
	}
	rows, next, err := f.core.VisibleNamespaces(ctx, by, r.Prefix, strings.TrimSuffix(r.PageToken, "/"), size)
	if err != nil {
		return nil, "", err
	}
	entries := make([]FolderEntry, len(rows))
	for i, row := range rows {
		entries[i].Name = row.Name + "/"
	}
	if next != "" {
		next += "/"
	}
	return entries, next, nil
}

func validateFolderToken(r api.ListRequest) error {
	if r.PageToken != "" && !strings.HasPrefix(r.PageToken, r.Prefix) {
		return meta.Invalidf("the page token belongs to another prefix: begin again without it")
	}
	return nil
}
