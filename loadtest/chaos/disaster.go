package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/varve-io/varve/infra/store"
	"github.com/varve-io/varve/infra/testkit/disk"
	"github.com/varve-io/varve/infra/testkit/front"
	"github.com/varve-io/varve/loadtest/check/bank"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// Where the clusters keep their objects, one after the other.
const bucket, prefix = "varve", "disaster"

// Setting says how a disaster is played.
type Setting struct {
	cluster.Programs
	Dir   string
	Beat  time.Duration
	Seed  uint64
	Small int // how many small streams there are
}

// Play is one run, on one object store.
type Play struct {
	Setting
	out    io.Writer
	store  *store.Server
	random *rand.Rand
	load   *Load
	small  smallStreams
	sides  []*Side
	moment *Moment
	bank   *bank.Bank
	wrong  int // checks that did not hold

	backups    *store.Server // has the backup copy, and other credentials
	oldVersion sdk.Version   // of a table that was deleted
}

// Side is a cluster, and what stands between it and the object store.
type Side struct {
	*cluster.Cluster
	front *front.Front
}

// Run plays it all and reports whether every check held. The error says that it broke off.
func Run(ctx context.Context, on store.Program, s Setting, out io.Writer) (ok bool, err error) {
	p := &Play{Setting: s, out: out, random: rand.New(rand.NewPCG(s.Seed, 0)), load: newLoad(), small: make(smallStreams, s.Small)}
	if p.store, err = store.Start(ctx, on, store.Options{Dir: filepath.Join(s.Dir, "objects")}); err != nil {
		return false, err
	}
	defer p.store.Kill()
	if p.backups, err = store.Start(ctx, on, store.Options{Dir: filepath.Join(s.Dir, "backups")}); err != nil {
		return false, err
	}
	defer p.backups.Kill()
	defer func() { err = errors.Join(err, p.close()) }()
	if err := errors.Join(p.store.MakeBucket(ctx, bucket), p.backups.MakeBucket(ctx, bucket)); err != nil {
		return false, err
	}
	for _, act := range []func(context.Context) error{p.first, p.second, p.third, p.fourth, p.fifth} {
		if err := act(ctx); err != nil {
			return false, err
		}
	}
	return p.wrong == 0, nil
}

func (p *Play) close() (err error) {
	if p.load.client != nil {
		err = abort(p.load.client)
	}
	for _, s := range p.sides {
		err = errors.Join(err, s.Close(), s.front.Close())
	}
	return err
}

// check prints one line, and counts what does not hold.
func (p *Play) check(err error, format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	if err == nil {
		fmt.Fprintln(p.out, "ok    ", line)
		return
	}
	p.wrong++
	fmt.Fprintf(p.out, "WRONG  %s: %v\n", line, err)
}

// rest lets the load run.
func (p *Play) rest(ctx context.Context) error { return cluster.Sleep(ctx, p.Beat) }

// side makes a cluster of which nothing runs yet.
func (p *Play) side(ctx context.Context, name string) (*Side, error) {
	fmt.Fprintf(p.out, "\n%s cluster\n", name)
	before, err := front.New(p.store.Endpoint(), bucket, prefix)
	if err != nil {
		return nil, err
	}
	objects, err := before.Before(p.store.URL(bucket, prefix))
	if err != nil {
		return nil, errors.Join(err, before.Close())
	}
	c, err := cluster.New(ctx, cluster.Setting{
		Programs: p.Programs, Dir: filepath.Join(p.Dir, name), Brokers: 3, Fsync: "commit", Objects: objects, Env: p.store.Env(),
		Flags: []string{"--shared-below", fmt.Sprint(sharedBelow)},
	})
	if err != nil {
		return nil, errors.Join(err, before.Close())
	}
	s := &Side{c, before}
	p.sides = append(p.sides, s)
	return s, nil
}

// first is a cluster under load whose machines all end at one moment, with their disks.
func (p *Play) first(ctx context.Context) error {
	c, err := p.side(ctx, "first")
	if err != nil {
		return err
	}
	if err := errors.Join(c.Start(ctx), p.load.create(ctx, c.Servers, p.random)); err != nil {
		return err
	}
	if p.oldVersion, err = p.fillTable(ctx, c); err != nil {
		return err
	}
	if err := p.fillSmall(ctx, "first", 0); err != nil {
		return err
	}
	stopBank, err := p.startBank(ctx, "archived", true)
	if err != nil {
		return err
	}
	defer stopBank()
	leg := p.load.run(false)
	err = errors.Join(p.rest(ctx), p.drill(ctx, c))
	err = errors.Join(err, p.load.meet(ctx), p.small.write(ctx, p.load.client, "last"), p.rest(ctx), cluster.Blackout(c.Brokers, disk.Nothing, p.random.Uint64))
	err = errors.Join(err, abort(p.load.client)) // The brokers are down, so no append can finish.
	p.load.past.Add(leg.end())
	return errors.Join(err, c.Close())
}

// second is restored from what the first one had in the bucket.
func (p *Play) second(ctx context.Context) error {
	c, err := p.side(ctx, "second")
	if err != nil {
		return err
	}
	if err := p.damages(ctx, c); err != nil {
		return err
	}
	_, segments, err := p.newest(ctx, smallName(0))
	if err != nil {
		return err
	}
	segment, heal, err := p.flip(ctx, "xxxxxxxx", segments...) // in a record, which readers look at
	if err != nil {
		return err
	}
	r, err := p.restore(ctx, c)
	if err != nil {
		return err
	}
	_, err = cluster.ReadAll(ctx, p.load.client, smallName(0))
	p.check(names(err, segment), "one byte of a segment is flipped: the reader is told which object")
	if err := heal(); err != nil {
		return err
	}
	p.again(ctx)
	p.judge(ctx, r)
	p.names(ctx)
	p.checkSmall(ctx)
	p.auditBank(ctx)
	return nil
}

// third is restored from the same bucket while the second one still runs. Both are given
// appends afterwards.
func (p *Play) third(ctx context.Context) error {
	old, client := p.sides[len(p.sides)-1], p.load.client
	defer client.Close()
	err := errors.Join(leaveGroupBehind(ctx, old.Servers), leaveQueueBehind(ctx, old.Servers))
	if err != nil {
		return err
	}
	stopBank, err := p.startBank(ctx, "snapshot", false)
	if err != nil {
		return err
	}
	if err = p.rest(ctx); err == nil {
		p.bank.Promise()
		p.moment, err = p.snapshot(ctx)
	}
	if stopBank(); err != nil {
		return err
	}
	leg, begin := p.load.run(false), time.Now()
	err = errors.Join(p.rest(ctx), p.load.meet(ctx), p.fillSmall(ctx, "second", 1), awaitDelete(ctx, client, old.front), p.rest(ctx))
	p.load.past.Add(leg.end())
	if err != nil {
		return err
	}
	noise := p.load.run(true)
	c, err := p.side(ctx, "third")
	if err != nil {
		return err
	}
	r, err := p.restore(ctx, c)
	if err != nil {
		return err
	}
	trimmed := time.Now() // so that the old one has something to delete
	// The first stream's records are in packs, and the second has segments that no snapshot keeps.
	err = errors.Join(trimAll(ctx, client, namespace+"/trimmed"), trimAll(ctx, client, smallName(0)))
	if err = errors.Join(err, p.small.pollute(ctx, client), p.rest(ctx)); err != nil {
		return err
	}
	h := noise.end()
	given := 0
	for _, list := range r.cut(&h) {
		given += len(list)
	}
	p.load.past.Add(h)
	p.check(some(given), "the old cluster still takes records, %d so far that the new one does not know", given)
	leg = p.load.run(false)
	err = p.rest(ctx)
	p.load.past.Add(leg.end())
	if err = errors.Join(err, cluster.Sleep(ctx, time.Until(trimmed.Add(sweeps)))); err != nil {
		return err
	}
	p.again(ctx)
	p.judge(ctx, r)
	p.names(ctx)
	p.checkConsumers(ctx)
	p.checkSmall(ctx)
	p.apart(ctx, old, c, r, begin)
	return old.Close()
}

// fourth is what the second one was when its snapshot was taken, but for what was deleted
// since.
func (p *Play) fourth(ctx context.Context) error {
	err := cluster.Blackout(p.sides[len(p.sides)-1].Brokers, disk.Nothing, p.random.Uint64)
	if err = errors.Join(err, abort(p.load.client)); err != nil {
		return err
	}
	c, err := p.side(ctx, "fourth")
	if err != nil {
		return err
	}
	p.load.back(p.moment)
	p.small = p.small.backTo(p.moment.small)
	r, err := p.restore(ctx, c, "--snapshot", p.moment.id)
	if err != nil {
		return err
	}
	r.gone = nil // as asked
	p.checkConsumers(ctx)
	p.check(p.moment.same(r.ends), "each stream ends where it did when the snapshot was taken")
	p.judge(ctx, r)
	p.names(ctx)
	p.checkSmall(ctx)
	p.auditBank(ctx)
	return nil
}

// checkConsumers checks the group and the queue of the present cluster.
func (p *Play) checkConsumers(ctx context.Context) {
	p.check(groupRestored(ctx, p.load.client), "a consumer group has its position, and none of its members")
	p.check(queueRestored(ctx, p.load.client), "a queue has its unfinished records and its dead letter, and nothing of a deleted stream")
}

// sweeps is the time in which a cluster of ours deletes what was trimmed.
const sweeps = 12 * time.Second

func some(n int) error {
	if n == 0 {
		return errors.New("there are none")
	}
	return nil
}

// trimAll trims a stream of one shard to its end.
func trimAll(ctx context.Context, c *sdk.Client, stream string) error {
	tail, err := c.CheckTail(ctx, sdk.Shard{Stream: stream})
	if err == nil {
		_, err = c.Trim(ctx, sdk.Shard{Stream: stream, Incarnation: tail.Incarnation}, tail.Next)
	}
	return err
}

// abort closes a client whose cluster is gone. It is expected to drop queued records, which
// their callbacks record as unknown.
func abort(client *sdk.Client) error {
	if err := client.Close(); !errors.Is(err, sdk.ErrClosed) {
		return err
	}
	return nil
}
