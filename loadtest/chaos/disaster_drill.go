package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// drill restores a cluster that is under load into another prefix, and then in place by mistake. The next cluster's
// checks show that neither has harmed the bucket.
func (d *disaster) drill(ctx context.Context, live *Cluster) error {
	from, into := d.source.URL(bucket, prefix), d.source.URL(bucket, "drill")
	c, err := cluster.New(ctx, cluster.Setting{
		Programs: d.setting.Programs, Dir: filepath.Join(d.dir, "drill"), Brokers: 1, Fsync: "commit", Objects: into, Env: d.source.Env(),
	})
	if err != nil {
		return err
	}
	_, err = c.Restore(ctx, "--from", from)
	d.expect(names(err, "--into"), "a drill with a bucket of its own is refused without --into")
	if _, err = c.Restore(ctx, "--from", from, "--into", into); err == nil {
		n, wrong := d.compareDrill(ctx, c)
		d.expect(wrong, "a drill beside the live cluster has the first %d of its records, and deletes its own streams", n)
	}
	if err = errors.Join(err, c.Close()); err != nil {
		return err
	}
	d.expect(d.archives(ctx, live), "the live cluster is healthy, and archives")
	if err := d.takeBack(ctx, live, from); err != nil {
		return err
	}
	d.expect(d.archives(ctx, live), "a restore in place warns; the live cluster notices it, takes its bucket back, and archives")
	return nil
}

// compareDrill checks that each shard of the drill is a prefix of the live one, and deletes it in the drill.
func (d *disaster) compareDrill(ctx context.Context, c *cluster.Cluster) (records int, _ error) {
	client, err := cluster.Dial(c.Servers)
	if err != nil {
		return 0, err
	}
	defer func() { _ = client.Close() }() // Nothing is queued.
	for _, s := range d.load.streams {
		copied, copyErr := cluster.ReadAll(ctx, client, s.producer.Stream)
		_, deleteErr := client.DeleteStream(ctx, s.producer.Stream, 0)
		live, err := cluster.ReadAll(ctx, d.load.client, s.producer.Stream)
		if err = errors.Join(err, copyErr, deleteErr); err != nil {
			return 0, err
		}
		for i, read := range copied {
			if n := len(read.Records); n > len(live[i].Records) || !slices.Equal(read.Records, live[i].Records[:n]) {
				return 0, fmt.Errorf("the %d records of %s differ from the live cluster's", n, read.Log)
			}
			records += len(read.Records)
		}
	}
	return records, some(records)
}

func (d *disaster) archives(ctx context.Context, c *Cluster) error {
	if _, _, err := c.Brokers[0].Command(ctx, "cluster", "status", "--server", c.Servers, "--wait", "2m"); err != nil {
		return err
	}
	return d.load.one(ctx, d.load.streams[0], sdk.AckArchive)
}

var takeBackAdvice = regexp.MustCompile("`varve (cluster take-back [^`]+)`")

// takeBack restores in place, and runs the command that the live cluster's status then shows.
func (d *disaster) takeBack(ctx context.Context, live *Cluster, objects string) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	_, log, err := live.Brokers[0].Command(ctx, "restore", "--from", objects, "--data", filepath.Join(d.dir, "mistake"), "--yes")
	if err == nil && !strings.Contains(log, "seems to be alive") {
		err = fmt.Errorf("a restore of a live cluster's bucket gave no warning: %s", log)
	}
	for err == nil {
		var status string
		status, _, err = live.Brokers[0].Command(ctx, "cluster", "status", "--server", live.Servers)
		if advice := takeBackAdvice.FindStringSubmatch(status); advice != nil {
			_, _, err = live.Brokers[0].Command(ctx, strings.Fields(strings.ReplaceAll(advice[1], "'", ""))...)
			return err
		}
		err = errors.Join(err, cluster.Sleep(ctx, time.Second))
	}
	return err
}
