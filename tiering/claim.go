package tiering

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
)

// Claim is one cluster's claim on the prefix, as its object says.
type Claim struct {
	Generation uint32
	Cluster    meta.ClusterID
	Level      uint16        // format level when it was made
	Window     time.Duration // how long after a check of it a delete may still be sent
	Released   bool          // the cluster gave the prefix up; nobody owns it
}

// ClaimOptions say how to claim.
type ClaimOptions struct {
	Level uint16 // format level to write down
	// Takeover claims the prefix although another cluster owns it. A restore does
	// this, on an operator's word; the other cluster stops archiving and deleting
	// at its next check.
	Takeover bool
	// Least is the lowest generation that a new claim may have: above that of the bucket
	// from which this one's objects were copied.
	Least uint32
}

// Claimed is the outcome of [Ownership.Claim].
type Claimed struct {
	Claim
	Fresh    bool    // made now, not found
	Previous []Claim // all others in the prefix, oldest first
	// Wait is how long deletes of an owner before may still arrive: nothing that
	// was listed earlier may be relied on. 0 when there was no other.
	Wait time.Duration
}

// Ownership is a store's claim on the bucket's prefix, and what the store knows of other claims and of
// the level markers among them. Nothing may be archived or deleted without a claim. It is safe for concurrent use.
type Ownership struct {
	client  *client
	bucket  bucket.Bucket
	cluster meta.ClusterID
	window  time.Duration // the delete window of a new claim
	now     func() time.Time
	lost    func(error) // may be nil; see [Events]

	marked atomic.Uint32 // the newest generation whose level marker was seen

	mu    sync.Mutex // guards what follows; never held over a request
	claim claimState
	rival Claim // the newest claim of another cluster that a check has seen
}

func newOwnership(c *client) *Ownership {
	o := &c.opt
	return &Ownership{client: c, bucket: c.bucket, cluster: o.Cluster, window: o.DeleteWindow, now: o.Now, lost: o.Events.ClaimLost}
}

// observe takes over the generation and the level marker that another store knows, but not its claim.
func (o *Ownership) observe(other *Ownership) {
	generation := other.Generation()
	o.marked.Store(other.marked.Load())
	o.mu.Lock()
	defer o.mu.Unlock()
	o.claim.sought = generation
}

type claimState struct {
	held    *Claim
	checked time.Time // when the last good check was begun
	sought  uint32    // the generation that FindClaim was asked for
}

type claimText struct {
	Generation uint32 `json:"generation"`
	Cluster    string `json:"cluster"`
	Level      uint16 `json:"level"`
	WindowMS   int64  `json:"delete_window_ms"`
	Released   bool   `json:"released"`
}

func encodeClaim(c Claim) ([]byte, error) {
	return encodeDocument(claimMagic, &claimText{c.Generation, c.Cluster.String(), c.Level, c.Window.Milliseconds(), c.Released})
}

func decodeClaim(b []byte) (Claim, error) {
	var t claimText
	if err := decodeDocument(claimMagic, b, &t); err != nil {
		return Claim{}, err
	}
	id, err := meta.ParseClusterID(t.Cluster)
	if err != nil || t.WindowMS < 0 || t.WindowMS > int64(time.Hour/time.Millisecond) {
		return Claim{}, meta.Errorf(meta.ErrCorrupt, "claim of cluster %.40q with a delete window of %d ms", t.Cluster, t.WindowMS)
	}
	return Claim{t.Generation, id, t.Level, time.Duration(t.WindowMS) * time.Millisecond, t.Released}, nil
}

func parseClaimKey(key string) (generation uint32, cluster meta.ClusterID, err error) {
	bad := meta.Invalidf("key %q is not a valid claim key", key)
	name, ok := strings.CutPrefix(key, claimFolder)
	gen, id, ok2 := strings.Cut(strings.TrimSuffix(name, jsonSuffix), "-")
	n, e1 := meta.ParseHex[uint64](gen)
	c, e2 := meta.ParseClusterID(id)
	if !ok || !ok2 || e1 != nil || e2 != nil || n > math.MaxUint32 || claimKey(uint32(n), c) != key {
		return 0, c, bad
	}
	return uint32(n), c, nil
}

// Claims reads every claim in the prefix, oldest first.
func (o *Ownership) Claims(ctx context.Context) ([]Claim, error) {
	var keys []string
	for info, err := range o.bucket.List(ctx, claimFolder, "") {
		if err != nil {
			return nil, err
		}
		if generation, ok := ParseMarkerKey(info.Key); ok {
			o.sawMarker(generation)
			continue
		}
		keys = append(keys, info.Key)
	}
	out := make([]Claim, 0, len(keys))
	for _, key := range keys {
		gen, id, err := parseClaimKey(key)
		if err != nil {
			return nil, meta.Errorf(meta.ErrForeign, "%s below %s is not a claim in a known format; give varve a prefix of its own", key, o.bucket.Location())
		}
		c, err := o.loadClaim(ctx, gen, id)
		if err != nil {
			return nil, err
		}
		out = append(out, c)
	}
	return out, nil
}

// newest returns the claims of the highest generation.
func newest(claims []Claim) []Claim {
	for i := range claims {
		if claims[i].Generation == claims[len(claims)-1].Generation {
			return claims[i:]
		}
	}
	return nil
}

// Claim makes the prefix ours, or finds that it is. The rules:
//
//   - the only claim of the highest generation owns the prefix, unless it says
//     released; two claims of one generation own nothing, and neither ever will:
//     who wants the prefix takes the next generation;
//   - a claim of another cluster is a [meta.ErrForeign] that names it, unless it is
//     taken over;
//   - a new claim is put first and believed only after a listing shows it alone.
//
// When an outcome is unknown the error is a [meta.ErrUnavailable]; call again.
func (o *Ownership) Claim(ctx context.Context, options ClaimOptions) (Claimed, error) {
	claims, err := o.Claims(ctx)
	if err != nil {
		return Claimed{}, err
	}
	top := newest(claims)
	next := uint32(1)
	if len(top) > 0 {
		next = top[0].Generation + 1
	}
	if len(top) == 1 && !top[0].Released {
		if top[0].Cluster == o.cluster {
			return o.hold(top[0], claims, false), nil
		}
		if !options.Takeover {
			return Claimed{}, o.foreign(top[0])
		}
	}
	if next > 0 {
		next = max(next, options.Least)
	} else {
		return Claimed{}, meta.Errorf(meta.ErrExhausted, "claims below %s have reached the last generation; use another prefix", o.bucket.Location())
	}
	return o.create(ctx, Claim{Generation: next, Cluster: o.cluster, Level: options.Level, Window: o.window}, len(top) > 0)
}

// create writes a claim. One that replaces another counts only once a listing shows it, because
// the previous owner has no other way to find it.
func (o *Ownership) create(ctx context.Context, c Claim, replaces bool) (Claimed, error) {
	b, err := encodeClaim(c)
	if err != nil {
		return Claimed{}, err
	}
	putErr := o.client.PutSmall(ctx, claimKey(c.Generation, c.Cluster), b)
	// Whatever the put said, the listing tells. Each of two claimants puts before
	// it lists, so at least one of them sees both; the other one's next check does.
	var claims []Claim
	if replaces {
		claims, err = o.Claims(ctx)
	} else {
		claims, err = o.claimsWith(ctx, c.Generation)
	}
	if err != nil {
		return Claimed{}, errors.Join(err, putErr)
	}
	top := newest(claims)
	if len(top) == 1 && top[0] == c {
		return o.hold(c, claims, true), nil
	}
	if putErr != nil && len(top) <= 1 {
		return Claimed{}, putErr
	}
	for _, t := range top {
		if t.Cluster != c.Cluster && t.Generation >= c.Generation {
			return Claimed{}, o.foreign(t)
		}
	}
	return Claimed{}, meta.Errorf(meta.ErrUnavailable, "the claim of generation %d on %s does not exist yet; try again", c.Generation, o.bucket.Location())
}

func (o *Ownership) hold(c Claim, all []Claim, fresh bool) Claimed {
	out := Claimed{Claim: c, Fresh: fresh}
	for _, other := range all {
		if other != c {
			out.Previous = append(out.Previous, other)
		}
		if other.Cluster != c.Cluster {
			out.Wait = max(out.Wait, other.Window)
		}
	}
	o.mu.Lock()
	o.claim = claimState{held: &c}
	o.mu.Unlock()
	return out
}

func (o *Ownership) foreign(c Claim) error {
	return meta.Errorf(meta.ErrForeign, "bucket %s is claimed by cluster %s (generation %d), this is cluster %s: use a prefix of its own", o.bucket.Location(), c.Cluster, c.Generation, o.cluster)
}

// Generation is that of the claim held. Until one is held, it is the generation that
// [Ownership.FindClaim] was asked for, or 0.
func (o *Ownership) Generation() uint32 {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.claim.held == nil {
		return o.claim.sought
	}
	return o.claim.held.Generation
}

// CheckClaim looks whether the claim still stands: a [meta.ErrForeign] when it
// doesn't, and then nothing may be archived or deleted any more.
func (o *Ownership) CheckClaim(ctx context.Context) error {
	o.mu.Lock()
	held := o.claim.held
	o.mu.Unlock()
	if held == nil {
		return meta.Errorf(meta.ErrForeign, "bucket %s is not claimed by this store", o.bucket.Location())
	}
	begun := o.now()
	claims, err := o.claimsWith(ctx, held.Generation)
	if err != nil {
		return err
	}
	top := newest(claims)
	// A claim that was written again after damage may have another level.
	if len(top) != 1 || top[0].Generation != held.Generation || top[0].Cluster != held.Cluster || top[0].Released {
		err = meta.Errorf(meta.ErrForeign, "bucket %s is no longer claimed by cluster %s: its claim of generation %d is gone", o.bucket.Location(), o.cluster, held.Generation)
		for _, c := range top {
			if c.Cluster != o.cluster && c.Generation > held.Generation {
				err = o.replacedBy(c)
			} else if c.Cluster != o.cluster {
				err = o.foreign(c)
			}
		}
		o.mu.Lock()
		o.claim.checked = time.Time{}
		o.mu.Unlock()
		if f := o.lost; f != nil {
			f(err)
		}
		return err
	}
	o.mu.Lock()
	o.claim.checked = begun
	o.mu.Unlock()
	return nil
}

// deleteUntil returns until when deletes may be sent, after a check if the last
// one is older than half the window.
func (o *Ownership) deleteUntil(ctx context.Context) (time.Time, error) {
	for range 2 {
		o.mu.Lock()
		checked, held := o.claim.checked, o.claim.held
		o.mu.Unlock()
		if held != nil && !checked.IsZero() && since(checked, o.now()) < held.Window/2 {
			return checked.Add(held.Window), nil
		}
		if err := o.CheckClaim(ctx); err != nil {
			return time.Time{}, err
		}
	}
	return time.Time{}, meta.Errorf(meta.ErrUnavailable, "the check of the claim on %s took longer than half the delete window", o.bucket.Location())
}

// since is the time that has passed by the clock that says more: the monotonic one
// stands still while the machine sleeps, the wall may be set back.
func since(then, now time.Time) time.Duration {
	return max(now.Sub(then), now.Round(0).Sub(then.Round(0)))
}

// NextGeneration is the generation that a new cluster's claim will have, so that
// its catalog can be written before the claim is made. A prefix that another
// cluster owns is a [meta.ErrForeign], unless it is to be taken over.
func (o *Ownership) NextGeneration(ctx context.Context, takeover bool) (uint32, error) {
	claims, err := o.Claims(ctx)
	if err != nil {
		return 0, err
	}
	top := newest(claims)
	switch {
	case len(top) == 0:
		return 1, nil
	case len(top) == 1 && !top[0].Released && top[0].Cluster != o.cluster && !takeover:
		return 0, o.foreign(top[0])
	case top[0].Generation+1 == 0:
		return 0, meta.Errorf(meta.ErrExhausted, "claims below %s have reached the last generation; use another prefix", o.bucket.Location())
	}
	return top[0].Generation + 1, nil
}
