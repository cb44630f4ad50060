package api

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
)

// This file helps the Kafka protocol to find the names that ids and patterns stand for. Nothing here is
// authorized, so the protocol shows a name only to a caller that may describe it.

// HeldNames returns the names of the streams of which this broker has a shard. It does no I/O.
func (s Server) HeldNames() []meta.StreamName { return s.core.Broker.HeldNames() }

// NamespaceExists reports whether a namespace with a valid name exists.
func (s Server) NamespaceExists(ctx context.Context, name string) (bool, error) {
	_, err := s.core.Catalog.Namespace(ctx, name)
	if errors.Is(err, meta.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// EachFlatName visits the streams of a namespace that have no "/" in their names.
func (s Server) EachFlatName(ctx context.Context, namespace string, visit func(meta.StreamName)) error {
	for row, err := range s.core.Catalog.Streams().Flat(ctx, namespace) {
		if err != nil {
			return err
		}
		visit(row.Name)
	}
	return nil
}
