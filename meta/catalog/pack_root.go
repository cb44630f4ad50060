package catalog

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// These keys exist only once the cluster has written packs. Snapshots do not include them.
const (
	keyPackRoot   = "packs/root"   // a packRootWire
	keyPackWanted = "packs/wanted" // rewritten to ask the compactor for a round

	// packLevel is the format level of the keys below packs/.
	packLevel uint16 = 2
)

// Packs commits the root of the index of packs, and holds the cuts that the next root must take over.
type Packs struct{ c *Catalog }

// PackRoot names the committed root of the index of packs. The zero value says that there is none.
type PackRoot struct {
	Generation uint32
	Number     uint64
	// Upload is the key under which the root was uploaded before its commit. It is empty for
	// the first root of a generation, which is published directly.
	Upload   string
	Revision meta.Revision // of the last write; not stored
}

// IsZero reports whether no root is named.
func (r PackRoot) IsZero() bool { return r.Generation == 0 }

type packRootWire struct {
	Level      uint16 `json:"level"`
	Generation uint32 `json:"generation"`
	Number     uint64 `json:"number"`
	Upload     string `json:"upload,omitempty"`
}

func encodePackRoot(r PackRoot) []byte {
	return encode(packRootWire{packLevel, r.Generation, r.Number, r.Upload})
}

func decodePackRoot(kv kvstore.KeyValue) (PackRoot, error) {
	w, err := decode(kv, packLevel, func(w *packRootWire) uint16 { return w.Level })
	if err != nil {
		return PackRoot{}, err
	}
	if w.Generation == 0 || w.Level != packLevel {
		return PackRoot{}, corrupt(kv, errors.New("the generation or the level is out of range"))
	}
	return PackRoot{w.Generation, w.Number, w.Upload, kv.Mod}, nil
}

func (r PackRoot) unchanged() []kvstore.Compare {
	return kvstore.Unchanged(keyPackRoot, r.Revision, encodePackRoot(r))
}

// Root reads the committed root. It is zero if there is none.
func (x Packs) Root(ctx context.Context) (PackRoot, error) {
	kv, found, _, err := x.c.kv.Get(ctx, keyPackRoot)
	if err != nil || !found {
		return PackRoot{}, err
	}
	return decodePackRoot(kv)
}

// InitRoot names the first root of a generation, which must be published already. It changes
// nothing if the catalog names a root, so it can be repeated.
func (x Packs) InitRoot(ctx context.Context, generation uint32, number uint64) error {
	if generation == 0 {
		return meta.Invalidf("the first root needs a generation")
	}
	_, err := x.c.putOnce(ctx, keyPackRoot, string(encodePackRoot(PackRoot{Generation: generation, Number: number})))
	return err
}

// PackState is the part of the catalog that a round of the compactor depends on.
type PackState struct {
	Root      PackRoot
	Cuts      []PackCut     // that no root is known to hold yet
	Snapshots []SnapshotRow // all of them, in any state

	guards []kvstore.Compare // fail once a snapshot has begun or a cut has been added
}

// State reads the state for a round. If the catalog names no root, it reads nothing else.
func (x Packs) State(ctx context.Context) (s PackState, err error) {
	if s.Root, err = x.Root(ctx); err != nil || s.Root.IsZero() {
		return s, err
	}
	// The guards are read before the lists, so whatever a list lacks makes the commit fail.
	for _, key := range []string{keySnapshots, keyPackCutAdded} {
		kv, _, _, err := x.c.kv.Get(ctx, key)
		if err != nil {
			return s, err
		}
		s.guards = append(s.guards, kvstore.Unchanged(key, kv.Mod, kv.Value)...)
	}
	if s.Cuts, err = x.Cuts(ctx); err == nil {
		s.Snapshots, err = x.c.Snapshots().List(ctx)
	}
	return s, err
}

// CommitRoot makes the root that was uploaded under the given key the successor of s.Root.
// A [meta.ErrConflict] says that another root was committed, a snapshot began or a cut was added
// since s was read. After any error the root may still have been committed: the next
// [Packs.State] shows which root holds.
func (x Packs) CommitRoot(ctx context.Context, s PackState, upload string) (PackRoot, error) {
	if s.Root.IsZero() || len(s.guards) == 0 || upload == "" {
		return PackRoot{}, meta.Invalidf("the commit of a root needs the state that it was computed from and the key of its upload")
	}
	next := PackRoot{Generation: s.Root.Generation, Number: s.Root.Number + 1, Upload: upload}
	r, err := x.c.commit(ctx, kvstore.Transaction{
		If:   append(s.Root.unchanged(), s.guards...),
		Then: []kvstore.Op{{Key: keyPackRoot, Value: encodePackRoot(next)}},
	})
	if err != nil {
		return PackRoot{}, err
	}
	if !r.Applied {
		return PackRoot{}, meta.Errorf(meta.ErrConflict, "root %d was not committed: another root, a snapshot or an abandon came first", next.Number)
	}
	next.Revision = r.Revision
	return next, nil
}

// RequestRound asks the compactor to start a round soon.
func (x Packs) RequestRound(ctx context.Context) error {
	_, err := x.c.commit(ctx, kvstore.Transaction{Then: []kvstore.Op{requestPackRound()}})
	return err
}

func requestPackRound() kvstore.Op { return kvstore.Op{Key: keyPackWanted, Value: encodeNumber(0)} }

// AwaitRequest waits for a [Packs.RequestRound] after a revision, and returns the revision
// to pass next. Like [Catalog.Changed] it may return without one, and does so at once for revision 0.
func (x Packs) AwaitRequest(ctx context.Context, after meta.Revision) (next meta.Revision, requested bool, err error) {
	if _, err := x.c.Changed(ctx, areaPackRequests, after); err != nil {
		return after, false, err
	}
	kv, _, now, err := x.c.kv.Get(ctx, keyPackWanted)
	if err != nil {
		return after, false, err
	}
	return now, after != 0 && kv.Mod > after, nil
}
