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
func (p *Play) fifth(ctx context.Context) error {
	old := p.sides[len(p.sides)-1]
	stopBank, err := p.startBank(ctx, "backup", false)
	if err != nil {
		return err
	}
	leg := p.load.run(true) // A copy also promises the records that only a quorum has acknowledged.
	copied, began, err := p.copyTwice(ctx, old)
	err = errors.Join(err, cluster.Blackout(old.Brokers, disk.Nothing, p.random.Uint64), abort(p.load.client))
	p.load.past.Add(leg.end())
	stopBank()
	p.store.Kill()
	if err = errors.Join(err, old.Close(), os.RemoveAll(p.store.Dir())); err != nil {
		return err
	}

	p.store = p.backups
	c, err := p.side(ctx, "fifth")
	if err != nil {
		return err
	}
	verified, err := p.backup(ctx, c, "verify", "--deep", "--from", p.store.URL(bucket, prefix))
	if err == nil && verified != copied {
		err = fmt.Errorf("it found %d records of snapshot %s", verified.Records, verified.Snapshot)
	}
	p.check(err, "the first object store is lost; backup verify --deep reads all %d records of the copy", copied.Records)

	sent := p.load.history() // The restore marks the records that it lacks as refused.
	r, err := p.restore(ctx, c)
	if err != nil {
		return err
	}
	promised, err := r.includes(sent, began)
	p.check(err, "all %d records that were acknowledged before the last copy began are restored", promised)
	r.gone = nil // They are newer than the copy.
	p.checkConsumers(ctx)
	p.judge(ctx, r)
	p.names(ctx)
	p.checkSmall(ctx)
	p.auditBank(ctx)
	return nil
}

// copyTwice copies a cluster before and after streams are trimmed, deleted and created again.
// It returns the second copy, and the time on the clients' clock at which that began.
func (p *Play) copyTwice(ctx context.Context, c *Side) (copied backupSummary, began time.Duration, err error) {
	options := &c.Brokers[0].Options
	for _, variable := range p.backups.Env() {
		options.Env = append(options.Env, "TO_"+variable)
	}
	run := func() (err error) {
		p.bank.Promise()
		began = time.Since(p.load.begin)
		copied, err = p.backup(ctx, c, "copy", "--server", c.Servers, "--to", p.backups.URL(bucket, prefix))
		p.check(err, "snapshot %s with %d records is copied to a second object store under load", copied.Snapshot, copied.Records)
		return err
	}
	err = errors.Join(p.rest(ctx), run(), p.load.meet(ctx), p.fillSmall(ctx, "fourth", 4), p.rest(ctx), run())
	return copied, began, err
}

// backup runs a subcommand of "varve backup".
func (p *Play) backup(ctx context.Context, c *Side, verb string, flags ...string) (s backupSummary, err error) {
	out, _, err := p.run(ctx, c, append([]string{"backup", verb, "--json"}, flags...)...)
	if err != nil {
		return s, fmt.Errorf("%w\n%s", err, out)
	}
	err = json.Unmarshal([]byte(out), &s)
	return s, err
}

// includes checks that no shard ends before a record that was acknowledged before a given time.
// It counts those records.
func (r *Restored) includes(h check.History, before time.Duration) (n int, err error) {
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
