package compaction

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"iter"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/recompress"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/tiering"
)

const (
	// defaultKeyBytes is the memory in which a pass collects keys.
	defaultKeyBytes = 64 << 20
	// minKeyBytes is that memory for the smallest shards.
	minKeyBytes = 2 << 20
	// maxChanges is how many changes are committed together.
	maxChanges = 16
)

// ErrRetryWindow says that a job has met a record by which a table recognizes a repeated write.
// The job has to be planned again with a lag of at least [meta.RequestLifetime].
var ErrRetryWindow = errors.New("a record is younger than the retry window of tables")

// Change is the content of one compaction mark.
type Change struct {
	State   entry.Compaction
	Output  *meta.SegmentRef // It is nil if only the state changes.
	Inputs  []string         // These are the keys of the segments that Output replaces.
	Removed uint64           // This is how many records Output lacks.
}

// Job compacts one shard according to a plan.
type Job struct {
	Store    *tiering.Store
	Codec    *batch.Codec
	Policy   Policy
	Plan     Plan
	Epoch    meta.Epoch // This is the leader's epoch.
	KeyBytes int        // This is the memory for keys; 0 selects 64 MiB.
	// Compressor writes the codecs that Codec only reads.
	Compressor *recompress.Compressor

	// Decoding, unless it is nil, holds a token for each batch that is being read. Jobs share it.
	Decoding chan struct{}

	// Aborted, unless it is nil, returns the aborted ranges between two offsets below the plan's end.
	// It is called concurrently.
	Aborted func(ctx context.Context, first, next meta.Offset) (participant.Ranges, error)
	// Now returns the time, or an error if the clock cannot be trusted.
	Now func() (meta.Micros, error)
	// Commit applies changes in order, and returns the manifest after the last. It gives up the
	// outputs that it does not apply.
	Commit func(context.Context, []Change) (*tiering.Manifest, error)
}

// decode waits for a turn to decompress a batch, which may be far larger than what is stored.
func (j *Job) decode() (done func()) {
	if j.Decoding == nil {
		return func() {}
	}
	j.Decoding <- struct{}{}
	return func() { <-j.Decoding }
}

func (j *Job) views(payload []byte, visit func(*batch.View) bool) error {
	defer j.decode()()
	return j.Codec.Views(payload, visit)
}

// KeyBytesFor estimates the [Job.KeyBytes] with which one pass is enough for a manifest's segments. It is
// at most 64 MiB.
func KeyBytesFor(m *tiering.Manifest, segments []meta.SegmentRef) int {
	const compression = 8
	bytes := int64(m.NextOffset-max(stateOf(m).Clean, m.StartOffset)) * 2 * keyOverhead
	for i := range segments {
		bytes += compression * segments[i].Size
	}
	return int(min(max(bytes, minKeyBytes), defaultKeyBytes))
}

// Run makes as many passes as the plan needs, beginning with the manifest that it was made for.
func (j *Job) Run(ctx context.Context, m *tiering.Manifest) (err error) {
	if len(m.Packed) > 0 {
		_, err = j.unpack(ctx, m, meta.MaxOffset)
		return err
	}
	for more := true; more; more = stateOf(m).Clean < j.Plan.End {
		p := &pass{Job: j, manifest: m, state: stateOf(m), seed: maphash.MakeSeed()}
		if m, err = p.run(ctx); err != nil {
			return err
		}
	}
	return nil
}

// pass compacts a shard as far as the keys fit into memory.
type pass struct {
	*Job
	manifest *tiering.Manifest
	state    entry.Compaction // The marks carry this until the pass is complete.
	filter   filter
	seed     maphash.Seed

	// These describe the survivors below the filter's end.
	records    uint64
	last       meta.Offset // This is the offset after the last one.
	newDeletes bool        // One at or above the clean offset is a null value.
}

func (p *pass) run(ctx context.Context) (*tiering.Manifest, error) {
	lists, err := p.Store.SegmentLists(ctx, p.manifest)
	if err != nil {
		return nil, err
	}
	if err := p.collect(ctx, slices.Concat(lists...)); err != nil {
		return nil, err
	}
	p.state.Goal = max(p.state.Goal, p.Plan.Goal)
	for _, list := range lists {
		if err := p.compact(ctx, list); err != nil {
			return nil, err
		}
	}
	now, err := p.Now() // The older values of the new deletes are gone by now.
	if err != nil {
		return nil, err
	}
	done := entry.Compaction{Clean: p.filter.end, Goal: p.state.Goal, Records: p.records, Last: p.last}
	for _, d := range p.state.Deletes {
		if d.Below > p.Plan.Expired {
			done.Deletes = append(done.Deletes, d)
		}
	}
	if p.newDeletes {
		done.Deletes = withDeletes(done.Deletes, entry.Deletes{Below: done.Clean, Since: now})
	}
	return p.Commit(ctx, []Change{{State: done}})
}

// collect fills the filter from the records between the clean offset and the plan's end.
func (p *pass) collect(ctx context.Context, segments []meta.SegmentRef) error {
	now, err := p.Now()
	if err != nil {
		return err
	}
	clean, next := p.state.Clean, p.manifest.StartOffset
	p.filter = filter{
		start: p.manifest.StartOffset, expired: p.Plan.Expired, end: clean,
		newest: map[string]meta.Offset{}, free: cmp.Or(p.KeyBytes, defaultKeyBytes),
	}
	if p.Policy.DropKeyless {
		p.filter.keyless = p.manifest.NextOffset
	}
	if p.Policy.KeepLast && p.manifest.NextOffset > 0 {
		p.filter.keyless = min(p.filter.keyless, p.manifest.NextOffset-1)
		p.filter.expired = min(p.filter.expired, p.manifest.NextOffset-1)
	}
	var fresh []meta.SegmentRef
	for i := range segments {
		s := &segments[i]
		if i > 0 && s.FirstOffset != next {
			return meta.Errorf(meta.ErrCorrupt, "segment %s begins at offset %d, but the previous one ends at %d: run `varve fsck`", s.Key, s.FirstOffset, next)
		}
		if next = s.NextOffset; next > clean && next <= p.Plan.End {
			fresh = append(fresh, *s)
		}
	}
	for s, entries := range tiering.ReadSegments(ctx, p.Store, fresh) {
		aborted, err := p.abortedIn(ctx, s)
		if err != nil {
			return err
		}
		for e, err := range entries {
			if err != nil {
				return err
			}
			if aborted.Hide(&e) {
				continue
			}
			inWindow := p.Policy.Lag < meta.RequestLifetime && e.Time+meta.Micros(meta.RequestLifetime.Microseconds()) >= now
			var needed, full bool
			err = p.views(e.Payload, func(r *batch.View) bool {
				if meta.Offset(r.Offset) >= clean {
					needed = inWindow && r.Header(meta.RequestHeader) != nil
					full = !needed && !p.filter.note(r)
				}
				return !needed && !full
			})
			if needed {
				return ErrRetryWindow
			}
			if err != nil || full {
				return err
			}
		}
	}
	p.filter.end = max(clean, p.Plan.End)
	return nil
}

// compact rewrites the segments of one list that lie below the filter's end.
func (p *pass) compact(ctx context.Context, list []meta.SegmentRef) error {
	list = slices.DeleteFunc(slices.Clone(list), func(s meta.SegmentRef) bool { return s.FirstOffset >= p.filter.end })
	var groups []*group
	for s, entries := range tiering.ReadSegments(ctx, p.Store, list) {
		next, err := p.survey(ctx, s, entries)
		if err != nil {
			return err
		}
		if n := len(groups); n > 0 && groups[n-1].accepts(next, p.Policy) {
			groups[n-1].add(next)
		} else {
			groups = append(groups, next)
		}
	}
	for some := range slices.Chunk(slices.DeleteFunc(groups, func(g *group) bool { return !g.changes() }), maxChanges) {
		if err := p.replace(ctx, some); err != nil {
			return err
		}
	}
	return nil
}

// survey reads a segment and returns it as a group.
func (p *pass) survey(ctx context.Context, s *meta.SegmentRef, entries iter.Seq2[entry.Entry, error]) (*group, error) {
	g := &group{inputs: []meta.SegmentRef{*s}}
	aborted, err := p.abortedIn(ctx, s)
	if err != nil {
		return nil, err
	}
	for e, err := range entries {
		if err != nil {
			return nil, err
		}
		var raw, kept, parts int64
		inPart, keeps := false, p.rule(aborted, &e)
		if err := p.views(e.Payload, func(r *batch.View) bool {
			size, keep := int64(len(r.Encoded())), keeps(r)
			if keep && !inPart {
				parts++
			}
			if raw, inPart = raw+size, keep; !keep {
				g.removed++
				return true
			}
			kept += size
			g.survivors.add(p.seed, &e, r)
			if offset := meta.Offset(r.Offset); offset < p.filter.end {
				p.records, p.last = p.records+1, offset+1
				p.newDeletes = p.newDeletes || r.Value == nil && p.isNew(offset)
			}
			return true
		}); err != nil {
			return nil, err
		}
		g.bytes += parts * (entry.HeaderSize + batch.HeaderSize)
		g.bytes += kept * int64(len(e.Payload)-batch.HeaderSize) / max(raw, 1)
	}
	return g, nil
}

func (p *pass) abortedIn(ctx context.Context, s *meta.SegmentRef) (participant.Ranges, error) {
	if p.Aborted == nil {
		return nil, nil
	}
	return p.Aborted(ctx, s.FirstOffset, s.NextOffset)
}

// rule returns the function that says which records of a batch survive.
func (p *pass) rule(aborted participant.Ranges, e *entry.Entry) func(*batch.View) bool {
	if !aborted.Hide(e) {
		return p.filter.keeps
	}
	return func(r *batch.View) bool {
		offset := meta.Offset(r.Offset)
		return offset >= p.filter.end || p.Policy.KeepLast && offset+1 == p.manifest.NextOffset
	}
}

// isNew reports whether the delete retention of a null value begins with this pass. It begins again for one
// that may have been kept only because it was the last record.
func (p *pass) isNew(offset meta.Offset) bool {
	clean := p.state.Clean
	return offset >= clean || p.Policy.KeepLast && offset+1 == clean && p.filter.end > clean
}

// replace rewrites groups concurrently, and commits them in order if all have been verified.
func (p *pass) replace(ctx context.Context, groups []*group) error {
	largest := slices.MaxFunc(groups, func(a, b *group) int { return cmp.Compare(a.bytes, b.bytes) })
	rewrites, rewriting := errgroup.WithContext(ctx)
	rewrites.SetLimit(int(rewriteBytes / min(largest.bytes+minRewrite, maxHeld)))
	changes := make([]Change, len(groups))
	for i, g := range groups {
		rewrites.Go(func() error {
			if rewriting.Err() != nil {
				return context.Cause(rewriting)
			}
			out, err := p.rewrite(rewriting, g)
			if err != nil {
				return err
			}
			changes[i] = Change{State: p.state, Output: &out, Removed: g.removed}
			for _, in := range g.inputs {
				changes[i].Inputs = append(changes[i].Inputs, in.Key)
			}
			return nil
		})
	}
	if err := rewrites.Wait(); err != nil {
		for _, c := range changes {
			if c.Output != nil {
				p.Store.GiveUp(c.Output.Key)
			}
		}
		return err
	}
	_, err := p.Commit(ctx, changes)
	return err
}

// Mark returns the payload of the mark that applies the change to a manifest. It returns false if
// all of the change's inputs have been trimmed, so that it needs no mark.
func (c *Change) Mark(m *tiering.Manifest) (entry.MarkPayload, bool) {
	return entry.MarkPayload{
		Start: m.ArchivedEnd, End: m.ArchivedEnd, Parent: m.Mark, StartOffset: m.StartOffset,
		Level: m.Level, Row: m.Row, State: m.State, Segment: c.Output, Inputs: c.Inputs, Compaction: &c.State,
	}, c.Output == nil || c.Output.NextOffset > m.StartOffset
}
