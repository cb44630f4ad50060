package streamapi

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

// One call deletes up to deletePage streams, of which deletesAtOnce at a time, or lists up to dryRunPage.
const deletePage, deletesAtOnce, dryRunPage = 100, 50, 1000

// DeleteStreamsRequest deletes a page of the streams whose names begin with a prefix.
type DeleteStreamsRequest struct {
	Prefix    string // With the namespace. It ends in "/" or "*".
	Purge     bool   // It includes the names that are deleted already.
	DryRun    bool
	PageToken string
}

// DeletedStream is one of the streams of a prefix.
type DeletedStream struct {
	meta.Tombstone
	DeletedBefore bool
	isFeed        bool
	leftOut       []catalog.LeftOut // The incarnations that a restore has left out. Only a purge has them.
}

// DeletedStreams is the result for one page.
type DeletedStreams struct {
	Streams       []DeletedStream
	NextPageToken string
	Remains
	Copies []string // The streams outside the prefix that undeletes have made of the purged ones.
}

// parsePrefix refuses a prefix that is only a namespace, which is what a script passes if its variable is not set.
func parsePrefix(text string) (meta.StreamName, error) {
	text = strings.TrimSuffix(text, "*")
	namespace, prefix, _ := strings.Cut(text, "/")
	if prefix == "" {
		return meta.StreamName{}, meta.Invalidf("a prefix needs a namespace and the beginning of a name, as in app/users/ada/")
	}
	_, whole := meta.ParseStreamName(text)
	if _, continued := meta.ParseStreamName(text + "x"); whole != nil && continued != nil {
		return meta.StreamName{}, meta.Invalidf("no stream can have that prefix, which takes a * only at its end: %v", whole)
	}
	return meta.StreamName{Namespace: namespace, Name: prefix}, nil
}

// DeleteByPrefix deletes or purges a page of streams. After an error, some of them may be deleted.
func (s Streams) DeleteByPrefix(ctx context.Context, by api.Caller, r DeleteStreamsRequest) (out DeletedStreams, err error) {
	prefix, err := parsePrefix(r.Prefix)
	if err != nil {
		return out, err
	}
	// No name has a "*", so a scope covers this only if it covers all names with the prefix.
	if err := s.core.Authorize(ctx, by.Unthrottled(), access.Action{Verb: access.Manage, Namespace: prefix.Namespace, Stream: prefix.Name + "*"}); err != nil {
		return out, err
	}
	if !strings.HasSuffix(r.Prefix, "/") && !strings.HasSuffix(r.Prefix, "*") { // Otherwise users/1 would include users/10.
		return out, meta.Invalidf("prefix %s must end in / or *: write %[1]s/ for the streams below it, or %[1]s* for every name that begins like it", r.Prefix)
	}
	if out.Streams, out.NextPageToken, err = s.listForDelete(ctx, prefix, r); err != nil {
		return DeletedStreams{}, err
	}
	if r.Purge {
		if out.Copies, err = s.copiesOutside(ctx, prefix, out.Streams); err != nil {
			return DeletedStreams{}, err
		}
	}
	if r.DryRun {
		access.OnlyReads(ctx)
		if r.Purge {
			_, out.Remains, err = s.remainsOf(ctx, prefix.Namespace, sourcesAmong(out.Streams))
		}
		if err != nil {
			return DeletedStreams{}, err
		}
		err = s.keepVisible(ctx, by, &out.Feeds, &out.Copies)
		return out, err
	}
	access.Changes(ctx, prefix.String()+"*")
	access.Note(ctx, "purge", r.Purge)
	access.Note(ctx, "streams", len(out.Streams))
	if err := s.purgeLeftOutAmong(ctx, out.Streams); err != nil {
		return DeletedStreams{}, api.OutcomeUnknown(err)
	}
	safe, err := s.deleteAll(ctx, out.Streams, r.Purge)
	if err != nil {
		return DeletedStreams{}, api.OutcomeUnknown(err)
	}
	// The last page of a repetition no longer lists what a failed call has deleted, but the journal has that too.
	if r.Purge || out.NextPageToken == "" {
		safe = s.broker.Journal().Save(ctx) && safe
	}
	if r.Purge && len(out.Streams) > 0 {
		if out.Remains, err = s.finishPurges(ctx, prefix.Namespace, sourcesAmong(out.Streams)); err != nil {
			return DeletedStreams{}, api.OutcomeUnknown(err)
		}
	}
	if !safe {
		return DeletedStreams{}, api.Unrecorded("streams with the prefix " + r.Prefix + " are deleted")
	}
	if err := s.keepVisible(ctx, by, &out.Feeds, &out.Copies); err != nil {
		return DeletedStreams{}, api.OutcomeUnknown(err)
	}
	return out, nil
}

// copiesOutside names the undeleted copies of some streams, except those that the purge of their prefix includes.
func (s Streams) copiesOutside(ctx context.Context, prefix meta.StreamName, streams []DeletedStream) ([]string, error) {
	names := make([]meta.StreamName, len(streams))
	for i, st := range streams {
		names[i] = st.Stream
	}
	copies, err := s.undeletedCopies(ctx, names...)
	return slices.DeleteFunc(copies, func(name string) bool { return strings.HasPrefix(name, prefix.String()) }), err
}

func sourcesAmong(streams []DeletedStream) (sources []meta.Tombstone) {
	for _, st := range streams {
		if !st.isFeed {
			sources = append(sources, st.Tombstone)
		}
	}
	return sources
}

// deleteAll deletes only the listed incarnations. It reports whether the bucket records all of the deletes.
func (s Streams) deleteAll(ctx context.Context, streams []DeletedStream, purge bool) (safe bool, _ error) {
	var deletes errgroup.Group
	deletes.SetLimit(deletesAtOnce)
	unsafe := make([]bool, len(streams))
	for i, st := range streams {
		deletes.Go(func() error {
			if purge {
				result, err := s.purge(ctx, st.Stream, st.Through, func() (meta.Incarnation, error) { return st.Through, nil })
				unsafe[i] = !result.Safe
				return err
			}
			result, err := s.delete(ctx, st.Stream, st.Through)
			if errors.Is(err, meta.ErrDeleted) { // Another request came first.
				return nil
			}
			unsafe[i] = !result.Safe
			return err
		})
	}
	err := deletes.Wait()
	return !slices.Contains(unsafe, true), err
}

// listForDelete returns a page of names in the order of the catalog. The streams are read before the tombstones, so a
// purge also finds one that is deleted meanwhile.
func (s Streams) listForDelete(ctx context.Context, prefix meta.StreamName, r DeleteStreamsRequest) (page []DeletedStream, next string, _ error) {
	_, noNamespace := s.catalog.Namespace(ctx, prefix.Namespace)
	if noNamespace != nil && !r.Purge {
		return nil, "", noNamespace
	}
	size := deletePage
	if r.DryRun {
		size = dryRunPage
	}
	rows, moreStreams, err := s.catalog.Streams().List(ctx, prefix.Namespace, prefix.Name, r.PageToken, size)
	if err != nil {
		return nil, "", err
	}
	found, moreTombstones := map[meta.StreamName]DeletedStream{}, ""
	if r.Purge {
		var deleted []meta.Tombstone
		if deleted, moreTombstones, err = s.deletedNames(ctx, prefix, r.PageToken, size); err != nil {
			return nil, "", err
		}
		for _, t := range deleted {
			t.Through = max(t.Through, found[t.Stream].Through)
			found[t.Stream] = DeletedStream{Tombstone: t, DeletedBefore: true}
		}
	}
	for _, row := range rows {
		found[row.Name] = DeletedStream{Tombstone: meta.Tombstone{Stream: row.Name, Through: row.Incarnation}, isFeed: row.Config.IsFeed()}
	}
	if r.Purge {
		if err := s.addLeftOut(ctx, found, prefix, r.PageToken); err != nil {
			return nil, "", err
		}
	}
	if len(found) == 0 && r.PageToken == "" { // The names of a deleted namespace can be purged, but this may be a mistake.
		return nil, "", noNamespace
	}
	page = slices.SortedFunc(maps.Values(found), func(a, b DeletedStream) int { return cmp.Compare(a.Stream.Escaped(), b.Stream.Escaped()) })
	if len(page) <= size && moreStreams == "" && moreTombstones == "" {
		return page, "", nil
	}
	page = page[:min(len(page), size)]
	return page, page[len(page)-1].Stream.Name, nil
}

// deletedNames returns a page of the catalog's tombstones with its cursor, and all folded ones after the same name.
func (s Streams) deletedNames(ctx context.Context, prefix meta.StreamName, after string, size int) (deleted []meta.Tombstone, next string, _ error) {
	deleted, next, err := s.catalog.Tombstones().List(ctx, prefix.Namespace, prefix.Name, after, size)
	if err != nil {
		return nil, "", err
	}
	files, err := s.catalog.Tombstones().Folded(ctx)
	if err != nil {
		return nil, "", err
	}
	key := foldedPrefix{prefix, files.File}
	folded, cached := s.folded.Keep(key)
	if !cached {
		if folded, err = s.broker.FoldedTombstones(ctx, prefix); err != nil {
			return nil, "", err
		}
		s.folded.Put(key, folded)
	}
	first := meta.StreamName{Namespace: prefix.Namespace, Name: after}.Escaped()
	for name, through := range folded {
		if name.Escaped() > first {
			deleted = append(deleted, meta.Tombstone{Stream: name, Through: through})
		}
	}
	return deleted, next, nil
}

// foldedPrefix names the folded tombstones of a prefix while one file is the newest.
type foldedPrefix struct {
	prefix meta.StreamName
	file   string
}
