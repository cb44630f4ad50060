package streamapi

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

// Namespaces holds the operations on namespaces.
type Namespaces struct{ *state }

// Namespace is a namespace and its settings.
type Namespace = catalog.NamespaceRow

// CreateNamespaceRequest creates a namespace.
type CreateNamespaceRequest struct {
	Name      string
	Settings  *api.NamespaceSettings
	RequestID string // A repeated request with the same id succeeds again.
}

// Create creates a namespace.
func (s Namespaces) Create(ctx context.Context, by api.Caller, r CreateNamespaceRequest) (_ Namespace, err error) {
	defer s.core.Save(ctx, &err, nil)
	if err := s.core.AuthorizeNamespace(ctx, by, access.Manage, r.Name); err != nil {
		return Namespace{}, err
	}
	if err := api.ValidateRequestID(r.RequestID); err != nil {
		return Namespace{}, err
	}
	config, err := r.Settings.Apply(catalog.NamespaceConfig{})
	if err != nil {
		return Namespace{}, err
	}
	access.NoteSettings(ctx, catalog.NamespaceConfig{}, config)
	defer s.broker.Streams().NamespaceChanged(r.Name)
	return s.catalog.Namespaces().Create(ctx, r.Name, config, r.RequestID)
}

// Get returns a namespace.
func (s Namespaces) Get(ctx context.Context, by api.Caller, name string) (Namespace, error) {
	if err := s.core.AuthorizeNamespace(ctx, by, access.Describe, name); err != nil {
		return Namespace{}, err
	}
	return s.catalog.Namespace(ctx, name)
}

// List returns one page of namespaces and the token of the next page, which is empty at the end.
func (s Namespaces) List(ctx context.Context, by api.Caller, r api.ListRequest) ([]Namespace, string, error) {
	if err := s.core.Authorize(ctx, by, access.Action{Verb: access.Describe}); err != nil {
		return nil, "", err
	}
	size, err := r.Validate()
	if err != nil {
		return nil, "", err
	}
	return s.core.VisibleNamespaces(ctx, by, r.Prefix, r.PageToken, size)
}

// UpdateNamespaceRequest changes the settings of a namespace.
type UpdateNamespaceRequest struct {
	Name     string
	Settings *api.NamespaceSettings
	Revision *uint64 // If set, the update fails unless this is the current revision.
	Unsaved  *bool   // Unless it is nil, it is set if the change has not reached the bucket.
	Confirm  bool    // Apply a retention even if it deletes records now.
}

// Update changes the settings of a namespace.
func (s Namespaces) Update(ctx context.Context, by api.Caller, r UpdateNamespaceRequest) (_ Namespace, err error) {
	defer s.core.Save(ctx, &err, r.Unsaved)
	if err := s.core.AuthorizeNamespace(ctx, by, access.Manage, r.Name); err != nil {
		return Namespace{}, err
	}
	return repeatOnConflict(r.Revision, func() (Namespace, error) { return s.storeConfig(ctx, r) })
}

// storeConfig reads, changes and writes the row of a namespace once.
func (s Namespaces) storeConfig(ctx context.Context, r UpdateNamespaceRequest) (Namespace, error) {
	row, err := s.catalog.Namespace(ctx, r.Name)
	if err != nil {
		return Namespace{}, err
	}
	if r.Revision != nil && meta.Revision(*r.Revision) != row.Revision {
		return Namespace{}, meta.Errorf(meta.ErrConflict, "namespace %s is at revision %d, not %d: read it again", row.Name, row.Revision, *r.Revision)
	}
	config, err := r.Settings.Apply(row.Config)
	if err != nil {
		return Namespace{}, err
	}
	if !r.Confirm {
		if err := s.refuseLossyDefaults(ctx, row, config); err != nil {
			return Namespace{}, err
		}
	}
	if !config.Defaults.SameRetention(row.Config.Defaults) {
		defer s.broker.RetentionChanged()
	}
	access.NoteSettings(ctx, row.Config, config)
	defer s.broker.Streams().NamespaceChanged(row.Name)
	return s.catalog.Namespaces().Update(ctx, row.Name, config, row.Revision)
}

// Delete deletes a namespace that has no streams. It and its repetitions fail until the bucket has recorded that.
func (s Namespaces) Delete(ctx context.Context, by api.Caller, name string) error {
	by = by.Unthrottled()
	if err := s.core.AuthorizeNamespace(ctx, by, access.Manage, name); err != nil {
		return err
	}
	err := s.catalog.Namespaces().Delete(ctx, name)
	if err != nil && !errors.Is(err, meta.ErrNotFound) {
		return err
	}
	key := meta.StreamName{Namespace: name}
	if !s.broker.Journal().Save(ctx) {
		if err == nil {
			s.unrecorded.Put(key, 0)
		}
		return api.Unrecorded("namespace " + name + " is deleted")
	}
	if _, repeated := s.unrecorded.Get(key); repeated {
		s.unrecorded.Delete(key)
		return nil
	}
	return err
}
