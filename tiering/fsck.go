package tiering

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
)

// Source reads a prefix for [Fsck]: by a client of its own, so that what is wrong with
// the Store's can't hide itself.
type Source interface {
	// List yields the objects whose keys begin with prefix, ordered as [bucket.Bucket] does;
	// only Key and Size count. A pair with an error is the last.
	List(ctx context.Context, prefix string) iter.Seq2[bucket.Info, error]
	// Read copies a whole object. One that is not there is a [bucket.ErrNotExist].
	Read(ctx context.Context, key string, to io.Writer) error
}

// Fault is a kind of damage.
type Fault string

// What can be wrong with a prefix.
const (
	FaultClaim   Fault = "claim"   // nobody owns the prefix for sure
	FaultMissing Fault = "missing" // an object that a manifest, a root or the index names is not there
	FaultCorrupt Fault = "corrupt" // an object is not what it should be
	FaultGap     Fault = "gap"     // offsets that no segment or slice holds
	FaultOverlap Fault = "overlap" // offsets that two segments hold
	FaultOrphan  Fault = "orphan"  // an object that nothing names, and nobody will sweep by itself
	FaultDeleted Fault = "deleted" // an object of a deleted stream: garbage for sure
	FaultUnknown Fault = "unknown" // a key, or a stream, that nobody knows
)

// Finding is one fault.
type Finding struct {
	Fault  Fault  `json:"fault"`
	Key    string `json:"key"`
	Detail string `json:"detail"`
	Bytes  int64  `json:"bytes,omitempty"`
}

// FsckReport is what [Fsck] saw.
type FsckReport struct {
	Shards    int       `json:"shards"`
	Segments  int       `json:"segments"` // that manifests name
	Objects   int       `json:"objects"`
	Bytes     int64     `json:"bytes"`
	Deleted   int       `json:"deleted_names"`
	Snapshots int       `json:"snapshots"`
	Loose     []string  `json:"loose,omitempty"` // unnamed so far: uploads under way, or garbage that the shard's leader sweeps
	LooseSize int64     `json:"loose_bytes"`
	Findings  []Finding `json:"findings"` // by key

	Packs  int `json:"packs"`  // that are indexed, or wait for the index
	Slices int `json:"slices"` // in those
	// DeletedSlices belong to deleted streams. They stay until the compactor rewrites their packs.
	DeletedSlices int `json:"deleted_slices"`
}

// FsckOptions say how closely to look. The zero value is useful.
type FsckOptions struct {
	Quick  bool // believe sizes; read no segment, and no pack that is indexed
	Shards int  // how many large objects are read at once, or eight times as many small ones; default 8
	Dir    string
	// Known, unless nil, says which creation of a name the catalog has, 0 for none.
	Known func(meta.StreamName) meta.Incarnation
	Seen  func(shards int) // unless nil, called as shards are done, by several goroutines
	// Pins says which manifests a part of a snapshot names. Nil: snapshots keep nothing.
	Pins func(part []byte) ([]Pin, error)
	// Snapshots are the ids ("2-15") of the snapshots that the catalog has. If the
	// listing omits one of them, nothing is called garbage.
	Snapshots []string
	// Purged, unless nil, reports the deleted shards whose objects may be gone although a snapshot names them.
	Purged func(meta.ShardID) bool
	// Discarded, unless nil, reports the marks from which no restore would continue unless a snapshot names them.
	Discarded func(meta.ShardID, ManifestID) bool
	// Folded is for [TombstoneScan.Newest].
	Folded string
}

// Fsck holds every object of a prefix against what manifests, roots and tombstones say. It
// changes nothing, and may run beside a living cluster: what looks wrong and has moved
// meanwhile is looked at again. An error says that it could not go through.
func Fsck(ctx context.Context, src Source, o FsckOptions) (*FsckReport, error) {
	if o.Shards <= 0 {
		o.Shards = 8
	}
	f := &fsck{src: src, o: o, dead: map[meta.StreamName]meta.Incarnation{}, pins: map[meta.ShardID][]ManifestID{}, listed: map[meta.SnapshotID]bool{}}
	f.packChecks = map[pack.Key]*packCheck{}
	f.parallel = o.Shards * smallPerLarge
	f.downloads = semaphore.NewWeighted(int64(f.parallel))
	for _, check := range []func(context.Context) error{f.claims, f.tombstones, f.snapshots, f.surveyPacks, f.tombstoneFiles, f.shards, f.recheck, f.confirmGarbage} {
		if err := check(ctx); err != nil {
			return nil, err
		}
	}
	f.reportPacks()
	r := &f.report
	r.Deleted = len(f.dead)
	slices.Sort(r.Loose)
	sortFindings(r.Findings)
	return r, nil
}

// shards looks at every shard that has objects of its own or slices.
func (f *fsck) shards(ctx context.Context) error {
	looking, each := errgroup.WithContext(ctx)
	looking.SetLimit(f.parallel)
	start := func(h home) {
		looking.Go(func() error {
			if f.o.Seen != nil {
				defer f.o.Seen(1)
			}
			l, err := f.settled(each, h)
			if err == nil {
				f.conclude(l, false)
			}
			return err
		})
	}
	started := map[meta.ShardID]bool{} // of the shards that have slices or pins
	for h, err := range f.homes(each) {
		if err != nil {
			return cmp.Or(looking.Wait(), err) // A failed shard cancels the listing.
		}
		if len(pack.Of(f.shared.entries, h.id)) > 0 || f.pins[h.id] != nil {
			started[h.id] = true
		}
		start(h)
	}
	for _, id := range slices.AppendSeq(f.shared.shards(), maps.Keys(f.pins)) {
		if !started[id] && (len(pack.Of(f.shared.entries, id)) > 0 || id.Incarnation > f.dead[id.Stream]) {
			started[id] = true
			start(home{id: id})
		}
	}
	return looking.Wait()
}

type fsck struct {
	src    Source
	o      FsckOptions
	dead   map[meta.StreamName]meta.Incarnation
	pins   map[meta.ShardID][]ManifestID // that snapshots keep
	listed map[meta.SnapshotID]bool      // snapshots of which any object was listed
	unsure bool                          // whether those are all

	filesRead  map[TombstoneFile]bool
	markers    []uint32                // the generations that have a level marker
	shared     *packSurvey             // the latest
	packChecks map[pack.Key]*packCheck // by any survey

	parallel  int                 // how many shards or small objects are checked at once
	downloads *semaphore.Weighted // of segments and packs, by all shards together

	mu       sync.Mutex // guards what follows
	report   FsckReport
	doubtful []*look // see [fsck.recheck]
}

// smallPerLarge is how many small objects count as one of the largest packs.
const smallPerLarge = 8

// admit waits until an object of a size may be downloaded and held.
func (f *fsck) admit(ctx context.Context, size int64) (done func(), _ error) {
	weight := min(1+max(size, 0)/(pack.MaxBytes/smallPerLarge), smallPerLarge)
	return func() { f.downloads.Release(weight) }, f.downloads.Acquire(ctx, weight)
}

func (f *fsck) find(list ...Finding) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.report.Findings = append(f.report.Findings, list...)
}

// objects lists a folder and counts it.
func (f *fsck) objects(ctx context.Context, folder string) iter.Seq2[bucket.Info, error] {
	return func(yield func(bucket.Info, error) bool) {
		for info, err := range f.src.List(ctx, folder) {
			if err == nil {
				f.mu.Lock()
				f.report.Objects++
				f.report.Bytes += info.Size
				f.mu.Unlock()
			}
			if !yield(info, err) || err != nil {
				return
			}
		}
	}
}

func (f *fsck) claims(ctx context.Context) error {
	var claims []Claim
	for info, err := range f.objects(ctx, claimFolder) {
		if err != nil {
			return err
		}
		b, err := f.load(ctx, info.Key)
		if err != nil {
			return err
		}
		if generation, ok := ParseMarkerKey(info.Key); ok {
			if err := f.marker(info.Key, generation, b); err != nil {
				return err
			}
			continue
		}
		c, err := decodeClaim(b)
		if err == nil && claimKey(c.Generation, c.Cluster) != info.Key {
			err = fmt.Errorf("it is the claim of generation %d of cluster %s", c.Generation, c.Cluster)
		}
		if err != nil {
			f.find(Finding{Fault: FaultCorrupt, Key: info.Key, Detail: err.Error()})
			continue
		}
		claims = append(claims, c)
	}
	if top := newest(claims); len(top) != 1 || top[0].Released {
		f.find(Finding{Fault: FaultClaim, Key: claimFolder, Detail: fmt.Sprintf("%d claims of the newest generation exist: want one that is not released", len(top))})
	}
	return nil
}

func (f *fsck) tombstones(ctx context.Context) error {
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(f.parallel)
	for info, err := range f.objects(ctx, tombstoneFolder) {
		if err != nil {
			return cmp.Or(reads.Wait(), err)
		}
		if _, file := ParseTombstoneFile(info.Key); file {
			continue
		}
		t, err := parseTombstoneKey(info.Key)
		if err != nil {
			f.find(Finding{Fault: FaultUnknown, Key: info.Key, Detail: "the key is not a valid tombstone key", Bytes: info.Size})
			continue
		}
		reads.Go(func() error {
			b, err := f.load(ctx, info.Key)
			if missing(err) { // It has been folded.
				return nil
			} else if err != nil {
				return err
			}
			if got, err := decodeTombstone(b); err != nil || got != t {
				f.find(Finding{Fault: FaultCorrupt, Key: info.Key, Detail: fmt.Sprintf("it covers %s up to %s: %v", got.Stream, meta.Hex(got.Through), err)})
				return nil
			}
			f.mu.Lock()
			defer f.mu.Unlock()
			f.dead[t.Stream] = max(f.dead[t.Stream], t.Through)
			return nil
		})
	}
	return reads.Wait()
}

// home is all that lies in the bucket of one shard.
type home struct {
	id                  meta.ShardID
	manifests, segments []bucket.Info
}

// homes lists both folders that shards have, side by side, and pairs them by shard. It
// assumes no order of folders. A shard that only one listing has yielded so far is kept
// until the other one yields it or ends.
func (f *fsck) homes(ctx context.Context) iter.Seq2[home, error] {
	type side struct {
		next     func() (folder, error, bool)
		unpaired map[meta.ShardID][]bucket.Info
		ended    bool
	}
	return func(yield func(home, error) bool) {
		var sides [2]side // manifests, segments
		for i, top := range []string{manifestFolder, streamFolder} {
			next, stop := iter.Pull2(f.folders(ctx, top))
			defer stop()
			sides[i] = side{next: next, unpaired: map[meta.ShardID][]bucket.Info{}}
		}
		pair := func(id meta.ShardID) bool {
			h := home{id, sides[0].unpaired[id], sides[1].unpaired[id]}
			delete(sides[0].unpaired, id)
			delete(sides[1].unpaired, id)
			return yield(h, nil)
		}
		for !sides[0].ended || !sides[1].ended {
			// The listing with fewer unpaired shards is the one that is behind.
			s, other := &sides[0], &sides[1]
			if s.ended || !other.ended && len(other.unpaired) < len(s.unpaired) {
				s, other = other, s
			}
			found, err, more := s.next()
			if err != nil {
				yield(home{}, err)
				return
			}
			if s.ended = !more; s.ended {
				continue
			}
			s.unpaired[found.id] = found.files
			if other.unpaired[found.id] != nil && !pair(found.id) {
				return
			}
		}
		for _, s := range sides {
			for id := range s.unpaired {
				if !pair(id) {
					return
				}
			}
		}
	}
}

type folder struct {
	id    meta.ShardID
	files []bucket.Info
}

// folders groups the keys below manifests/ or streams/ by shard.
func (f *fsck) folders(ctx context.Context, top string) iter.Seq2[folder, error] {
	return func(yield func(folder, error) bool) {
		var now folder
		for info, err := range f.objects(ctx, top) {
			if err != nil {
				yield(folder{}, err)
				return
			}
			if strings.HasPrefix(info.Key, ProbeKey) {
				continue
			}
			id, _, err := parseShardFolder(info.Key, top)
			if err != nil {
				f.find(Finding{Fault: FaultUnknown, Key: info.Key, Detail: "the key is not under the prefix of any shard", Bytes: info.Size})
				continue
			}
			if id != now.id {
				if len(now.files) > 0 && !yield(now, nil) {
					return
				}
				now = folder{id: id}
			}
			now.files = append(now.files, info)
		}
		if len(now.files) > 0 {
			yield(now, nil)
		}
	}
}

// settled looks at a shard until what it finds stands still.
func (f *fsck) settled(ctx context.Context, h home) (*look, error) {
	for try := 1; ; try++ {
		l := &look{fsck: f, home: h, slices: pack.Of(f.shared.entries, h.id), named: map[string]bool{}, loaded: map[ManifestID]*Manifest{}}
		if err := l.run(ctx); err != nil || len(l.found) == 0 || try == fsckTries {
			return l, err
		}
		now, err := f.again(ctx, h.id)
		if err != nil || slices.Equal(now.manifests, h.manifests) && slices.Equal(now.segments, h.segments) {
			return l, err
		}
		h = now
	}
}

// conclude adds a look to the report. Unless it is final, one that may have met a fault in packs is
// left to [fsck.recheck].
func (f *fsck) conclude(l *look, final bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !final && (len(l.slices) > 0 || l.hasPacked) && slices.ContainsFunc(l.found, func(x Finding) bool { return x.Fault != FaultDeleted && x.Fault != FaultOrphan }) {
		f.doubtful = append(f.doubtful, l)
		return
	}
	f.report.Findings = append(f.report.Findings, l.found...)
	f.report.Shards++
	f.report.Segments += l.segments
	f.report.Loose = append(f.report.Loose, l.loose...)
	f.report.LooseSize += l.looseSize
}

func (f *fsck) again(ctx context.Context, id meta.ShardID) (home, error) {
	h := home{id: id}
	for _, to := range []struct {
		folder string
		files  *[]bucket.Info
	}{{manifestPrefix(id), &h.manifests}, {segmentPrefix(id), &h.segments}} {
		for info, err := range f.src.List(ctx, to.folder) {
			if err != nil {
				return h, err
			}
			*to.files = append(*to.files, info)
		}
	}
	return h, nil
}

// Garbage lists the objects that are garbage for sure, whatever anybody does meanwhile:
// those of deleted streams.
func (r *FsckReport) Garbage() (keys []string) {
	of := map[string]bool{}
	for _, x := range r.Findings {
		if x.Fault == FaultDeleted {
			of[x.Key] = true
		}
	}
	return slices.Sorted(maps.Keys(of))
}
