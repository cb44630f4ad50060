package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/internal/readscope"
	"github.com/varve-io/varve/meta/kvstore"
)

// Streams creates, changes, deletes and lists streams. [Catalog.Stream] reads a single one.
// A transaction that adds or removes a stream's row does the same to the rows of its shards.
type Streams struct{ c *Catalog }

// CreateStream describes a stream to create.
type CreateStream struct {
	Name    meta.StreamName
	Shards  uint32 // 0: as the namespace says
	Config  StreamConfig
	Request string // the client's id for this request; repeating it gets the same stream
	Filling bool   // its shards are not to be used before [Shards.Filled]
	// Replace, unless it is 0, is the incarnation that has the name. The same transaction deletes it.
	Replace meta.Incarnation
	Owner   string // For the internal stream of a queue, the namespace whose quota it counts toward.
	// QueueOf, for the internal stream of a queue, is the stream that the queue reads. See [QueueIndex].
	QueueOf meta.StreamName
	// Deadline, unless it is 0, starts a TTL. See [Deadlines.Postpone].
	Deadline meta.Micros
	// NoTTL declines [NamespaceConfig.DefaultTTL].
	NoTTL bool
	// Journaled has the journal record the stream even if it has one shard and no settings.
	Journaled bool
}

// Create makes a stream and its shards' rows in one transaction, under the next
// incarnation of its name. created is false when the same request had made it
// before. Errors: meta.ErrExists, meta.ErrNotFound (the namespace),
// meta.ErrInvalid.
func (x Streams) Create(ctx context.Context, want CreateStream) (row StreamRow, created bool, err error) {
	return x.CreatePlaced(ctx, want, nil)
}

// CreatePlaced is [Streams.Create] for a stream that is about to be used. If it has one shard, place
// may return [Granted] of that shard's row, which saves a transaction. Place may be nil.
func (x Streams) CreatePlaced(ctx context.Context, want CreateStream, place func(ShardRow) (ShardRow, error)) (row StreamRow, created bool, err error) {
	if err := want.Validate(); err != nil {
		return StreamRow{}, false, err
	}
	mine := want.Request
	if mine == "" {
		mine = token()
	}
	tried := false
	attempt := func(ctx context.Context) (StreamRow, error) {
		kv, found, _, err := x.c.kv.Get(ctx, streamKey(want.Name))
		if err != nil {
			return StreamRow{}, err
		}
		var old StreamRow
		if found {
			old, err = decodeStream(kv)
		}
		if found && (err != nil || old.Incarnation != want.Replace) {
			if err == nil && old.Request != mine {
				err = meta.Errorf(meta.ErrExists, "stream %s exists already", want.Name)
			}
			created = tried
			return old, err
		}
		row, err := x.createOnce(ctx, want, mine, old, place)
		tried = tried || isUnknown(err)
		created = err == nil
		return row, err
	}
	row, err = change(ctx, x.c, "create stream "+want.Name.String(), func() (StreamRow, error) {
		ctx := readscope.New(ctx)
		if !tried { // The transaction compares what was read. Any other answer needs current rows.
			if row, err := attempt(Recent(ctx)); created || tried || !readscope.Of(ctx).Stale() {
				return row, err
			}
		}
		return attempt(ctx)
	})
	if err == nil && want.Replace != 0 && want.Replace < row.Incarnation {
		x.deletePostponedCuts(ctx, want.Name, want.Replace)
	}
	return row, created && err == nil, err
}

// Validate checks a request against the limits. It does not look at existing streams or namespaces.
func (w CreateStream) Validate() error {
	if err := w.Name.Validate(); err != nil {
		return err
	}
	if w.Shards > meta.ShardLimit {
		return meta.Invalidf("stream %s cannot have %d shards: the maximum is %d", w.Name, w.Shards, meta.ShardLimit)
	}
	if len(w.Request) > meta.MaxNameLen {
		return meta.Invalidf("request id is too long (%d bytes): the maximum is %d", len(w.Request), meta.MaxNameLen)
	}
	return w.Config.Validate()
}

// createOnce reads what a create depends on and tries the transaction once. Two
// creates of one name, a create and a delete, and an attempt that lands late all
// meet in its comparisons: the name is absent and the tombstone is the one read.
func (x Streams) createOnce(ctx context.Context, want CreateStream, request string, replaced StreamRow, place func(ShardRow) (ShardRow, error)) (StreamRow, error) {
	ns, err := x.c.Namespace(ctx, want.Name.Namespace)
	if isNotFound(err) {
		err = fmt.Errorf("%w: create it first with `varve namespace create %s`", err, want.Name.Namespace)
	}
	if err != nil {
		return StreamRow{}, err
	}
	ckv, found, _, err := x.c.kv.Get(ctx, keyCluster)
	if err != nil {
		return StreamRow{}, err
	}
	if !found {
		return StreamRow{}, meta.Errorf(meta.ErrNotFound, "the catalog has no cluster row")
	}
	cluster, err := x.c.memos.cluster.decode(ckv, decodeCluster)
	if err != nil {
		return StreamRow{}, err
	}
	stone, stoneAt, now, err := x.c.Tombstones().read(ctx, want.Name)
	if err != nil {
		return StreamRow{}, err
	}
	folded, sameFolded, err := x.c.Tombstones().foldedFloor(ctx)
	if err != nil {
		return StreamRow{}, err
	}
	reserved, err := x.claimName(ctx, cluster, want, replaced)
	if err != nil {
		return StreamRow{}, err
	}
	shards := cmp.Or(want.Shards, ns.Config.Shards, 1)
	want.Shards, want.Config.TTL = shards, want.ttlIn(ns.Config)
	counted, err := x.c.rowCounts().reserveStream(ctx, want, replaced, stone.Through == 0)
	if err != nil {
		return StreamRow{}, err
	}
	clock := meta.MicrosOf(x.c.opt.Now())
	row := StreamRow{
		Name: want.Name, Incarnation: x.incarnation(clock, now, max(stone.Through, replaced.Incarnation), max(cluster.Floor, folded)),
		Shards: shards, Config: want.Config, Created: clock, Request: request,
	}
	if want.Filling && row.Config.ExpiresAt <= clock {
		row.Config.ExpiresAt = 0 // Otherwise an expired stream could not be undeleted.
	}
	feed, err := x.c.Feeds().add(ctx, &row, want.Filling)
	if err != nil {
		return StreamRow{}, err
	}
	var undeleted StreamRow
	if want.Filling {
		undeleted = row
	}
	purges, err := x.c.Feeds().keepPurgesFor(ctx, replaced, undeleted)
	if err != nil {
		return StreamRow{}, err
	}
	indexed, err := x.c.QueueIndex().add(ctx, want.QueueOf)
	if err != nil {
		return StreamRow{}, err
	}
	ops := slices.Concat([]kvstore.Op{{Key: streamKey(row.Name), Value: EncodeStream(row)}}, firstDeadline(row, want.Deadline), listMigration(row), indexUndeleted(row))
	for n := range shards {
		s := newShard(row, n, cluster.FirstLineage(), want.Filling)
		if place != nil && shards == 1 {
			if s, err = place(s); err != nil {
				return StreamRow{}, err
			}
		}
		ops = append(ops, rewrite(nil, &s, false)...)
	}
	journaled, err := x.needsJournal(ctx, want, row)
	if err != nil {
		return StreamRow{}, err
	}
	reserved.Then = postponeCuts(reserved.Then, replaced, len(ops))
	r, err := x.c.rowCounts().commitReserved(ctx, counted, kvstore.Transaction{
		If: slices.Concat(
			kvstore.Unchanged(tombstoneKey(row.Name), stoneAt, encodeTombstone(stone)),
			kvstore.Unchanged(namespaceKey(ns.Name), ns.Revision, encodeNamespace(ns)),
			kvstore.Unchanged(keyCluster, ckv.Mod, ckv.Value),
			sameFolded, reserved.If, feed.If, purges.If, indexed.If,
		),
		Then: slices.Concat(ops, reserved.Then, feed.Then, purges.Then, indexed.Then),
	}, journaled)
	if err == nil && !r.Applied {
		err = errRaced
	}
	row.Revision = r.Revision
	return row, err
}

// needsJournal reports whether a restore must know of a new stream before its first upload.
func (x Streams) needsJournal(ctx context.Context, want CreateStream, row StreamRow) (bool, error) {
	if want.Filling && !row.Config.Migration.Copying() { // The manifests of an undelete have its row.
		return false, nil
	}
	if want.Journaled || row.Shards > 1 || !row.Config.Equal(StreamConfig{}) {
		return true, nil
	}
	// A plain stream has no settings to lose. But its copies reach the bucket before it does, and a purge needs its name.
	return x.c.Feeds().anyCopies(ctx, row.Name)
}

// claimName returns the part of a creation that checks that the name is free, or frees it.
func (x Streams) claimName(ctx context.Context, cluster Cluster, want CreateStream, replaced StreamRow) (kvstore.Transaction, error) {
	n := want.Name
	if replaced.Incarnation != 0 {
		_, t, err := x.prepareDelete(ctx, replaced, func(d *Deleted, _ meta.Micros) error {
			if want.Config.Migration.Copying() {
				return StreamShards{Stream: d.Stream, Shards: d.Shards}.CheckReplaceable()
			}
			return nil
		})
		if err == nil {
			t.Then = deleteByPrefix(t.Then[1:], replaced)
		}
		return t, err
	}
	return kvstore.Transaction{If: kvstore.Unchanged(streamKey(n), 0, nil)}, x.c.LeftOutStreams().refuseReserved(ctx, cluster, n)
}

// incarnation is the next number for a name: never one that was handed out
// before, whatever the clock does and even if the store was rewound.
func (x Streams) incarnation(clock meta.Micros, now meta.Revision, dead, floor meta.Incarnation) meta.Incarnation {
	if x.c.opt.Twins.RevisionNotClock {
		return meta.Incarnation(now)
	}
	return max(meta.Incarnation(max(clock, 1)), dead+1, floor)
}

// Stream reads the stream that has the name now. Errors: meta.ErrNotFound, or
// meta.ErrDeleted (which is also a NotFound) when the name had one before.
func (c *Catalog) Stream(ctx context.Context, n meta.StreamName) (StreamRow, error) {
	if err := n.Validate(); err != nil {
		return StreamRow{}, err
	}
	kv, found, _, err := c.kv.Get(ctx, streamKey(n))
	if err != nil {
		return StreamRow{}, err
	}
	if found {
		return decodeStream(kv)
	}
	t, _, _, err := c.Tombstones().read(ctx, n)
	if err != nil {
		return StreamRow{}, err
	}
	if t.Through > 0 {
		gone := meta.Errorf(meta.ErrDeleted, "stream %s was deleted", n)
		return StreamRow{}, meta.Errorf(meta.ErrNotFound, "%w", gone)
	}
	return StreamRow{}, meta.Errorf(meta.ErrNotFound, "stream %s does not exist", n)
}

// StreamWithNamespace is [Catalog.Stream] and then [Catalog.Namespace], in fewer round trips.
func (c *Catalog) StreamWithNamespace(ctx context.Context, n meta.StreamName) (StreamRow, NamespaceRow, error) {
	ctx = readscope.New(ctx)
	row, err := c.Stream(ctx, n)
	if err != nil {
		return StreamRow{}, NamespaceRow{}, err
	}
	ns, err := c.Namespace(ctx, n.Namespace)
	return row, ns, err
}

func escape(name string) string { return strings.ReplaceAll(name, "/", "~") }

func isNotFound(err error) bool { return errors.Is(err, meta.ErrNotFound) }
func isUnknown(err error) bool  { return errors.Is(err, meta.ErrUnknown) }

// ExplainAbsent turns the error for an absent stream into a meta.ErrDeleted if the caller has named an incarnation
// whose tombstone may have been folded. That is an answer for clients, and no proof on which data may be destroyed.
func (x Streams) ExplainAbsent(ctx context.Context, n meta.StreamName, named meta.Incarnation, absent error) error {
	if named == 0 || !isNotFound(absent) || errors.Is(absent, meta.ErrDeleted) {
		return absent
	}
	switch floor, _, err := x.c.Tombstones().foldedFloor(ctx); {
	case err != nil:
		return err
	case named < floor:
		return errIncarnationGone(n, named)
	}
	return absent
}

func errIncarnationGone(n meta.StreamName, incarnation meta.Incarnation) error {
	return meta.Errorf(meta.ErrNotFound, "%w", meta.Errorf(meta.ErrDeleted, "stream %s: incarnation %d was deleted", n, incarnation))
}
