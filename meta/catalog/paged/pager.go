package paged

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// PagerInterval is how often [Pager.Round] expects to be called.
const PagerInterval = 5 * time.Second

const (
	defaultPageBytes = 32 << 10
	defaultPagerAge  = time.Minute

	// A page is rewritten when its packable keys reach one part in dueShare of its rows. That bounds the writes for each
	// stream at about 2 KB, even if names are random.
	dueShare = 8
	// Other pages of a folder are rewritten at a rate for each second, which is higher if the folder gets no writes.
	busyPageRate, quietPageRate = 5, 100

	// A folder rests after a pass for each key that stays loose, because the next pass reads that key again.
	restPerKey, longestRest = 300 * time.Microsecond, time.Minute

	// maxBacklog is the number of packable keys above which pages are rewritten sooner, and creations are slowed.
	maxBacklog = 500_000
	// importPacking is the number of rows after which an import packs them.
	importPacking = 50_000
)

// PagerOptions configure a [Pager]. The zero value is what a broker uses.
type PagerOptions struct {
	// PageBytes is the size of a page's rows above which it is split. The default is 32 KiB.
	PageBytes int
	// Age is how long a row stays loose after a write. The default is a minute, and a negative one means no wait.
	Age time.Duration
	// Packed, unless it is nil, is told of each transaction: the pages that it wrote, or 0 if another write made it void.
	Packed func(pages int)
}

// Pager packs the cold rows of the folders that grow with the number of streams into compressed pages.
// It changes nothing that a user of the catalog can see. The controller runs one,
// but several are safe. It is not for concurrent use.
type Pager struct {
	store *Store
	opt   PagerOptions

	enabled meta.Revision // At which pages were enabled, or 0 before the first round.
	seen    []revisionAt
	folders []folderPace // One for each folder of the store.
	share   int          // It is dueShare, or more while there is a backlog.
	pressed bool         // The last round left too large a backlog.
	backlog int
}

type revisionAt struct {
	time     time.Time
	revision meta.Revision
}

// folderPace is the result of the last pass over a folder.
type folderPace struct {
	last, next time.Time
	settled    meta.Revision // If it is not 0, a pass at this revision left nothing to do.
	busy       bool          // It had rows that were too young.
	backlog    int
}

// NewPager returns a pager, which works only within [Pager.Round].
func NewPager(store *Store, opt PagerOptions) *Pager {
	opt.PageBytes = cmp.Or(opt.PageBytes, defaultPageBytes)
	opt.Age = cmp.Or(opt.Age, defaultPagerAge)
	return &Pager{store: store, opt: opt, folders: make([]folderPace, len(store.folders)), share: dueShare}
}

// Backlog returns the number of keys that could be packed when their folders were last read.
func (p *Pager) Backlog() int { return p.backlog }

// Round enables pages if that has not been done, and packs what is due. It reports a damaged page after it has packed the others.
func (p *Pager) Round(ctx context.Context) error {
	if !kvstore.ComparesRanges(p.store.KV) {
		return nil
	}
	if p.enabled == 0 {
		enabled, err := p.store.enablePages(ctx)
		if err != nil {
			return fmt.Errorf("enabling the catalog's pages: %w", err)
		}
		p.enabled = enabled
	}
	_, behind, at, err := p.store.KV.Get(ctx, keyPagesBehind)
	if err != nil {
		return err
	}
	old := p.oldRevision(at)
	var failures []error
	p.backlog = 0
	for i := range p.store.folders {
		if err := p.tend(ctx, &p.store.folders[i], &p.folders[i], at, old); err != nil {
			failures = append(failures, fmt.Errorf("packing the catalog's folder %s: %w", p.store.folders[i].Prefix, err))
		}
		p.backlog += p.folders[i].backlog
	}
	err = errors.Join(append(failures, p.adapt(ctx, behind))...)
	if errors.Is(err, errOtherMode) { // The store has been rewound.
		*p = *NewPager(p.store, p.opt)
	}
	return err
}

// oldRevision notes the present revision, and returns the newest one that is old enough to be packed.
func (p *Pager) oldRevision(at meta.Revision) meta.Revision {
	now := time.Now()
	p.seen = append(p.seen, revisionAt{now, at})
	young := slices.IndexFunc(p.seen, func(r revisionAt) bool { return now.Sub(r.time) < p.opt.Age })
	switch young {
	case 0:
		return 0
	case -1:
		young = len(p.seen)
	}
	p.seen = slices.Delete(p.seen, 0, young-1)
	return p.seen[0].revision
}

// tend makes a pass over a folder if one is due.
func (p *Pager) tend(ctx context.Context, f *Folder, pace *folderPace, at, old meta.Revision) error {
	pass := folderPass{store: p.store, folder: f, opt: p.opt, old: old, enabled: p.enabled, share: p.share}
	began := time.Now()
	resting := began.Before(pace.next) && !p.pressed && p.opt.Age > 0
	switch {
	case pace.settled == at, resting && !f.ByTime:
		return nil
	case resting: // Each search for what is due has to pass the markers at the front.
		pass.frontOnly = true
		return pass.run(ctx)
	}
	rate := quietPageRate
	if pace.busy {
		rate = busyPageRate
	}
	pass.sparePages = rate * int(min(max(began.Sub(pace.last), PagerInterval), longestRest)/time.Second)
	err := pass.run(ctx)
	*pace = folderPace{last: began, busy: pass.young > 0, backlog: pass.backlog}
	pace.next = began.Add(min(time.Duration(pass.young+pass.pinned+pass.skipped)*restPerKey, longestRest))
	if err != nil {
		return err
	}
	if pass.young+pass.skipped == 0 && pass.conflicts == 0 {
		pace.settled = at
	}
	return nil
}

// adapt responds to the backlog. One that is too large ends the rests of the folders. If that does not help, emptier
// pages are rewritten too, and all brokers are told to slow down.
func (p *Pager) adapt(ctx context.Context, behind bool) error {
	pressed := p.backlog > maxBacklog
	falling := pressed && p.pressed
	p.pressed = pressed
	switch {
	case falling:
		p.share = min(2*p.share, 1024)
	case p.backlog < maxBacklog/2:
		p.share = max(p.share/2, dueShare)
	}
	if falling == behind {
		return nil
	}
	op := kvstore.Op{Key: keyPagesBehind, Delete: !falling}
	_, err := p.store.KV.Commit(ctx, kvstore.Transaction{Then: []kvstore.Op{op}, Essential: true})
	return err
}

// NoteImported counts the rows of an import, and packs them whatever their age once there are many. A restore has
// no controller that would run a [Pager].
func (p *Store) NoteImported(ctx context.Context, rows int) error {
	if p.imported.Add(int64(rows)) < importPacking {
		return nil
	}
	p.imported.Store(0)
	err := NewPager(p, PagerOptions{Age: -1}).Round(ctx)
	if errors.Is(err, meta.ErrUnknown) { // The rows are the same whether they are packed or not.
		return nil
	}
	return err
}
