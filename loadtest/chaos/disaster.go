package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/varve-io/varve/infra/store"
	"github.com/varve-io/varve/infra/testkit/disk"
	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/check/bank"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// A disaster loses one cluster after the other, and restores the next from the bucket or from a copy of it.
// The streams and their history outlive the clusters. The stage's own cluster is the first.
type disaster struct {
	*Stage
	restored []*Cluster    // The later clusters, in order.
	source   *store.Server // It has the bucket of the present cluster.
	backups  *store.Server // It has the backup copy, and other credentials.

	load       *disasterLoad
	archived   archivedStreams
	moment     *snapshotState
	bank       *bank.Bank
	oldVersion sdk.Version // It is from a table that was deleted.

	judged check.History // It includes the reads of the newest restored cluster.
	failed []error       // The checks that did not hold. They do not end the scenario.
}

// disaster runs the scenario, and returns the history that the last cluster was compared with.
func (s *Stage) disaster(ctx context.Context) (_ check.History, _ int, err error) {
	d := &disaster{Stage: s, source: s.store, load: newDisasterLoad()}
	d.archived = make(archivedStreams, max(s.smallCount, largeStreams+mixedStreams))
	d.backups, err = s.layout.startStore(ctx, filepath.Join(s.dir, "backups"))
	if err != nil {
		return check.History{}, 0, err
	}
	for _, step := range []func(context.Context) error{d.first, d.second, d.third, d.fourth, d.fifth} {
		if err = step(ctx); err != nil {
			break
		}
	}
	return d.judged, 0, errors.Join(errors.Join(d.failed...), err, d.close())
}

func (d *disaster) close() (err error) {
	if d.load.client != nil {
		err = abort(d.load.client)
	}
	for _, c := range d.restored {
		err = errors.Join(err, c.closeBrokers())
	}
	d.backups.Kill()
	return err
}

// expect records an error, with the statement that it contradicts.
func (d *disaster) expect(err error, format string, args ...any) {
	if err != nil {
		name := filepath.Base(d.current().dir)
		d.failed = append(d.failed, fmt.Errorf("cluster %s: want that %s: %w", name, fmt.Sprintf(format, args...), err))
	}
}

// current returns the newest cluster.
func (d *disaster) current() *Cluster {
	if len(d.restored) == 0 {
		return d.Cluster
	}
	return d.restored[len(d.restored)-1]
}

// nextCluster lays out brokers with their own disks, ports and proxy before the bucket. None of them runs yet.
func (d *disaster) nextCluster(ctx context.Context, name string) (*Cluster, error) {
	setting := d.setting
	setting.Dir = filepath.Join(d.dir, name)
	c := &Cluster{store: d.source, layout: d.layout, equipment: new(equipment)}
	d.restored = append(d.restored, c)
	return c, c.layOut(ctx, setting)
}

// first is a cluster under load whose machines all end at one moment, with their disks.
func (d *disaster) first(ctx context.Context) error {
	c := d.Cluster
	err := d.load.create(ctx, c.Servers, d.random)
	if err != nil {
		return err
	}
	if d.oldVersion, err = d.fillTable(ctx, c); err != nil {
		return err
	}
	if err := d.fillSmall(ctx, "first", 0); err != nil {
		return err
	}
	stopBank, err := d.startBank(ctx, "archived", true)
	if err != nil {
		return err
	}
	defer stopBank()
	leg := d.load.run(false)
	err = errors.Join(d.rest(ctx), d.drill(ctx, c))
	err = errors.Join(err, d.load.meet(ctx), d.archived.write(ctx, d.load.client, "last"), d.rest(ctx), cluster.Blackout(c.Brokers, disk.Nothing, d.random.Uint64))
	err = errors.Join(err, abort(d.load.client)) // The brokers are down, so no append can finish.
	d.load.past.Add(leg.end())
	return errors.Join(err, c.Cluster.Close())
}

// second is restored from what the first one had in the bucket.
func (d *disaster) second(ctx context.Context) error {
	c, err := d.nextCluster(ctx, "second")
	if err != nil {
		return err
	}
	if err := d.damages(ctx, c); err != nil {
		return err
	}
	_, segments, err := d.newest(ctx, smallName(0))
	if err != nil {
		return err
	}
	segment, heal, err := d.flip(ctx, "xxxxxxxx", segments...) // in a record, which readers look at
	if err != nil {
		return err
	}
	r, err := d.restore(ctx, c)
	if err != nil {
		return err
	}
	_, err = cluster.ReadAll(ctx, d.load.client, smallName(0))
	d.expect(names(err, segment), "one byte of a segment is flipped: the reader is told which object")
	if err := heal(); err != nil {
		return err
	}
	d.again(ctx)
	d.judge(ctx, r)
	d.names(ctx)
	d.checkSmall(ctx)
	d.auditBank(ctx)
	return nil
}

// third is restored from the same bucket while the second one still runs. Both are given
// appends afterwards.
func (d *disaster) third(ctx context.Context) error {
	old, client := d.current(), d.load.client
	defer func() { _ = client.Close() }()
	err := errors.Join(leaveGroupBehind(ctx, old.Servers), leaveQueueBehind(ctx, old.Servers))
	if err != nil {
		return err
	}
	stopBank, err := d.startBank(ctx, "snapshot", false)
	if err != nil {
		return err
	}
	if err = d.rest(ctx); err == nil {
		d.bank.Promise()
		d.moment, err = d.snapshot(ctx)
	}
	if stopBank(); err != nil {
		return err
	}
	leg, begin := d.load.run(false), time.Now()
	err = errors.Join(d.rest(ctx), d.load.meet(ctx), d.fillSmall(ctx, "second", 1), awaitDelete(ctx, client, old.front), d.rest(ctx))
	d.load.past.Add(leg.end())
	if err != nil {
		return err
	}
	noise := d.load.run(true)
	c, err := d.nextCluster(ctx, "third")
	if err != nil {
		return err
	}
	r, err := d.restore(ctx, c)
	if err != nil {
		return err
	}
	trimmed := time.Now() // so that the old one has something to delete
	// The first stream's records are in packs, and the second has segments that no snapshot keeps.
	err = errors.Join(trimAll(ctx, client, namespace+"/trimmed"), trimAll(ctx, client, smallName(0)))
	if err = errors.Join(err, d.archived.pollute(ctx, client), d.rest(ctx)); err != nil {
		return err
	}
	h := noise.end()
	given := 0
	for _, list := range r.cut(&h) {
		given += len(list)
	}
	d.load.past.Add(h)
	d.expect(some(given), "the old cluster still takes records, %d so far that the new one does not know", given)
	leg = d.load.run(false)
	err = d.rest(ctx)
	d.load.past.Add(leg.end())
	if err = errors.Join(err, cluster.Sleep(ctx, time.Until(trimmed.Add(sweeps)))); err != nil {
		return err
	}
	d.again(ctx)
	d.judge(ctx, r)
	d.names(ctx)
	d.checkConsumers(ctx)
	d.checkSmall(ctx)
	d.apart(ctx, old, c, r, begin)
	return old.Cluster.Close()
}

// fourth is what the second one was when its snapshot was taken, but for what was deleted
// since.
func (d *disaster) fourth(ctx context.Context) error {
	err := cluster.Blackout(d.current().Brokers, disk.Nothing, d.random.Uint64)
	if err = errors.Join(err, abort(d.load.client)); err != nil {
		return err
	}
	c, err := d.nextCluster(ctx, "fourth")
	if err != nil {
		return err
	}
	d.load.back(d.moment)
	d.archived = d.archived.backTo(d.moment.small)
	r, err := d.restore(ctx, c, "--snapshot", d.moment.id)
	if err != nil {
		return err
	}
	r.gone = nil // as asked
	d.checkConsumers(ctx)
	d.expect(d.moment.same(r.ends), "each stream ends where it did when the snapshot was taken")
	d.judge(ctx, r)
	d.names(ctx)
	d.checkSmall(ctx)
	d.auditBank(ctx)
	return nil
}

// checkConsumers checks the group and the queue of the present cluster.
func (d *disaster) checkConsumers(ctx context.Context) {
	d.expect(groupRestored(ctx, d.load.client), "a consumer group has its position, and none of its members")
	d.expect(queueRestored(ctx, d.load.client), "a queue has its unfinished records and its dead letter, and nothing of a deleted stream")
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
