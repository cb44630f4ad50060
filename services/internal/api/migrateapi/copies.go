package migrateapi

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/storage/ingest"
	"github.com/varve-io/varve/tiering"
)

// maxDescribed bounds the copies in one response.
const maxDescribed = 100

// Copies holds the operations on streams that are copied from Kafka.
type Copies struct {
	core       *api.Core
	migrations catalog.Migrations
	ingest     *ingest.Service
}

// Options configure [Copies].
type Options struct {
	Store *tiering.Store
}

// New returns the operations. It starts no goroutine.
func New(core *api.Core, o Options) Copies {
	return Copies{core: core, migrations: core.Catalog.Migrations(), ingest: ingest.New(ingest.Options{
		Catalog: core.Catalog, Store: o.Store, Now: core.Now,
		SaveJournal: func(ctx context.Context) bool { return core.Broker.Journal().Save(ctx) },
	})}
}

// State is how far a copy has got.
type State uint8

// The states of a copy.
const (
	Copying   State = iota + 1
	Stopped         // It can only be deleted or begun again.
	Promoting       // It takes no more records, and its shards are not open yet.
	Promoted
)

// Copy is a stream that is or was copied from a topic.
type Copy struct{ catalog.StreamShards }

// State returns the state of the copy.
func (c Copy) State() State {
	switch m := c.Stream.Config.Migration; {
	case m.Stopped != "":
		return Stopped
	case !m.Promoted:
		return Copying
	case c.Shards[0].Copy != nil:
		return Promoting
	}
	return Promoted
}

// Progress returns that of each shard. After the promotion, only the offsets at which the topic ended are known.
func (c Copy) Progress() []Progress {
	list := make([]Progress, len(c.Shards))
	for i, row := range c.Shards {
		list[i] = Progress{Next: c.Stream.Config.Migration.Ends.Of(uint32(i)), SourceEpoch: -1}
		if row.Copy != nil {
			list[i] = *row.Copy
		}
	}
	return list
}

// isCopy reports whether a stream is or was copied from a topic.
func isCopy(row catalog.StreamRow) bool { return row.Config.Migration.Source != "" }

// checkIncarnation fails unless a row is that of a copy with the given incarnation.
func checkIncarnation(row catalog.StreamRow, want meta.Incarnation) error {
	if want != 0 && row.Incarnation != want {
		return &api.StreamDeleted{Stream: row.Name, Asked: want, Current: row.Incarnation}
	}
	if !isCopy(row) {
		return meta.Invalidf("stream %s is not a copy of a Kafka topic", row.Name)
	}
	return nil
}

// read returns a copy as the catalog has it now.
func (s Copies) read(ctx context.Context, name meta.StreamName, want meta.Incarnation) (Copy, error) {
	rows, err := s.migrations.Read(ctx, name)
	if err != nil {
		return Copy{}, api.NameDeleted(name, want, err)
	}
	return Copy{rows}, checkIncarnation(rows.Stream, want)
}

// DescribeRequest selects copies in one namespace.
type DescribeRequest struct {
	Namespace string
	// Names are without the namespace. If there are none, the request selects a page of the copies that are not open yet.
	Names     []string
	PageToken string
}

// Describe returns the selected copies. It leaves out the names that are no copies, and lists only those that the caller may describe.
func (s Copies) Describe(ctx context.Context, by api.Caller, r DescribeRequest) (copies []Copy, next string, err error) {
	if err := s.core.AuthorizeNamespace(ctx, by, access.Describe, r.Namespace); err != nil {
		return nil, "", err
	}
	if len(r.Names) > maxDescribed {
		return nil, "", meta.Invalidf("the request names %d streams: the maximum is %d", len(r.Names), maxDescribed)
	}
	names := r.Names
	if len(names) == 0 {
		if names, next, err = s.unfinished(ctx, by, r); err != nil {
			return nil, "", err
		}
	}
	for _, name := range names {
		n, _, err := s.core.AuthorizeStream(ctx, by, access.Describe, api.StreamRef{Name: r.Namespace + "/" + name})
		if err != nil {
			return nil, "", err
		}
		rows, err := s.migrations.Read(ctx, n)
		if errors.Is(err, meta.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, "", err
		}
		if isCopy(rows.Stream) {
			copies = append(copies, Copy{rows})
		}
	}
	return copies, next, nil
}

// unfinished returns a page of names. It reads on until the page ends with a name that the caller may see, because the token has that name.
func (s Copies) unfinished(ctx context.Context, by api.Caller, r DescribeRequest) (names []string, next string, _ error) {
	allows, err := s.core.Authority.Rights(ctx, by.Principal)
	if err != nil {
		return nil, "", err
	}
	for next = r.PageToken; ; {
		var rows []catalog.StreamRow
		if rows, next, err = s.migrations.Unfinished(ctx, r.Namespace, next, maxDescribed-len(names)); err != nil {
			return nil, "", err
		}
		for _, row := range rows {
			if allows(access.Action{Verb: access.Describe, Namespace: r.Namespace, Stream: row.Name.Name}) {
				names = append(names, row.Name.Name)
			}
		}
		if next == "" || len(names) == maxDescribed {
			return names, next, nil
		}
	}
}

// Stop records why a copy cannot continue. It changes nothing unless the stream is being copied.
func (s Copies) Stop(ctx context.Context, by api.Caller, ref api.StreamRef, why string) (Copy, error) {
	name, want, err := s.core.AuthorizeStream(ctx, by, access.Manage, ref)
	if err != nil {
		return Copy{}, err
	}
	if why == "" {
		return Copy{}, meta.Invalidf("the reason is missing")
	}
	c, err := s.read(ctx, name, want)
	if err != nil || c.State() != Copying {
		return c, err
	}
	access.Changes(ctx, name.String())
	if err := s.migrations.Stop(ctx, c.Stream, why); err != nil {
		return Copy{}, err
	}
	return s.read(ctx, name, c.Stream.Incarnation)
}
