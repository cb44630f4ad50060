package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/varve-io/varve/infra/testkit/disk"
	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/cluster"
)

// backupSummary is what "backup copy" and "backup verify" report.
type backupSummary struct {
	Snapshot string
	Records  uint64
}

// fifth is restored from a backup copy, after the fourth cluster and its object store are lost.
func (d *disaster) fifth(ctx context.Context) error {
	old := d.current()
	stopBank, err := d.startBank(ctx, "backup", false)
	if err != nil {
		return err
	}
	leg := d.load.run(true) // A copy also promises the records that only a quorum has acknowledged.
	copied, began, err := d.copyTwice(ctx, old)
	err = errors.Join(err, cluster.Blackout(old.Brokers, disk.Nothing, d.random.Uint64), abort(d.load.client))
	d.load.past.Add(leg.end())
	stopBank()
	d.source.Kill()
	if err = errors.Join(err, old.Cluster.Close(), os.RemoveAll(d.source.Dir())); err != nil {
		return err
	}

	d.source = d.backups
	c, err := d.nextCluster(ctx, "fifth")
	if err != nil {
		return err
	}
	verified, err := d.backup(ctx, c, "verify", "--deep", "--from", d.source.URL(bucket, prefix))
	if err == nil && verified != copied {
		err = fmt.Errorf("it found %d records of snapshot %s", verified.Records, verified.Snapshot)
	}
	d.expect(err, "the first object store is lost; backup verify --deep reads all %d records of the copy", copied.Records)

	sent := d.load.history() // The restore marks the records that it lacks as refused.
	r, err := d.restore(ctx, c)
	if err != nil {
		return err
	}
	promised, err := r.includes(sent, began)
	d.expect(err, "all %d records that were acknowledged before the last copy began are restored", promised)
	r.gone = nil // They are newer than the copy.
	d.checkConsumers(ctx)
	d.judge(ctx, r)
	d.names(ctx)
	d.checkSmall(ctx)
	d.auditBank(ctx)
	return nil
}

// copyTwice copies a cluster before and after streams are trimmed, deleted and created again.
// It returns the second copy, and the time on the clients' clock at which that began.
func (d *disaster) copyTwice(ctx context.Context, c *Cluster) (copied backupSummary, began time.Duration, err error) {
	options := &c.Brokers[0].Options
	for _, variable := range d.backups.Env() {
		options.Env = append(options.Env, "TO_"+variable)
	}
	run := func() (err error) {
		d.bank.Promise()
		began = time.Since(d.load.begin)
		copied, err = d.backup(ctx, c, "copy", "--server", c.Servers, "--to", d.backups.URL(bucket, prefix))
		d.expect(err, "snapshot %s with %d records is copied to a second object store under load", copied.Snapshot, copied.Records)
		return err
	}
	err = errors.Join(d.rest(ctx), run(), d.load.meet(ctx), d.fillSmall(ctx, "fourth", 4), d.rest(ctx), run())
	return copied, began, err
}

// backup runs a subcommand of "varve backup".
func (d *disaster) backup(ctx context.Context, c *Cluster, verb string, flags ...string) (s backupSummary, err error) {
	out, _, err := c.Brokers[0].Command(ctx, append([]string{"backup", verb, "--json"}, flags...)...)
	if err != nil {
		return s, fmt.Errorf("%w\n%s", err, out)
	}
	err = json.Unmarshal([]byte(out), &s)
	return s, err
}

// includes checks that no shard ends before a record that was acknowledged before a given time.
// It counts those records.
func (r *restoreResult) includes(h check.History, before time.Duration) (n int, err error) {
	for _, a := range h.Appends {
		end, exists := r.ends[a.Log]
		if !exists || a.Outcome != check.Acked || a.Returned >= before {
			continue
		}
		n++
		if a.Offset >= end {
			err = fmt.Errorf("%s continues at offset %d, but offset %d was acknowledged", a.Log, end, a.Offset)
		}
	}
	return n, errors.Join(err, some(n))
}
