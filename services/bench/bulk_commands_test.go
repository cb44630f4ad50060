package bench

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	miniogo "github.com/minio/minio-go/v7"

	"github.com/varve-io/varve/infra/testkit/front"
	launcher "github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/recovery/backup"
)

var bulkPercent = flag.Int("bulk-commands-percent", 300, "the size of BenchmarkBulkCommands, as a percentage of 500,000 records of 1 KiB")

// verify-throttled, copy-throttled, restore-throttled and export-throttled: the rate of each command behind a store
// with 40 ms of latency and 80 MB/s per connection, against its rate behind the same proxy without limits. The times
// cover the whole commands. The verification is a deep one, and the restore copies into another prefix.
func BenchmarkBulkCommands(b *testing.B) {
	for b.Loop() {
		c := bulkCommands{b, newObjects(b), filepath.Join(b.TempDir(), "output")}
		early, late := c.leaveCluster()
		const perPercent, streams = 5000, 1004
		restored := unit.Count(streams, "shard") + " with records"
		all, discarded := unit.Count(*bulkPercent*perPercent, "record"), unit.Count((*bulkPercent-2)*perPercent, "record")
		source, target := c.through("source"), c.through("target")
		c.compare("verify", all, "backup", "verify", "--deep", "--from", source)
		c.compare("copy", all, "backup", "copy", "--from", source, "--snapshot", late, "--to", target)
		c.compare("restore", restored, "restore", "--from", source, "--into", target, "--data", c.output)
		c.run(front.Trouble{}, restored, "restore", "--objects", source, "--snapshot", early, "--data", c.output, "--yes")
		c.compare("export", discarded, "backup", "export", "--from", source, "--to", c.output)
	}
}

// bulkCommands runs commands that read the prefix "source", and write to the prefix "target" or to a directory.
type bulkCommands struct {
	b      *testing.B
	store  *objects
	output string
}

func (c bulkCommands) must(err error) {
	c.b.Helper()
	if err != nil {
		c.b.Fatal(err)
	}
}

// through returns the URL of a prefix behind the proxy.
func (c bulkCommands) through(prefix string) string {
	url, err := c.store.front.Before(c.store.URL(bucketName, prefix))
	c.must(err)
	return url
}

// leaveCluster fills the source, and returns the snapshots after two percent and after all records.
func (c bulkCommands) leaveCluster() (early, late string) {
	b := c.b
	setting := launcher.Plain(launcher.Binary(b), b.TempDir(), 1, "--auto-create")
	setting.Objects, setting.Env = c.store.URL(bucketName, "source"), c.store.Env()
	s := &backupSource{Cluster: launcher.ForTest(b, setting)}
	c.must(s.Start(b.Context()))
	defer s.Brokers[0].Kill()
	client := dial(b, s.Servers)
	grow := func(percent int) string {
		s.grow(b, percent)
		snapshot, err := client.CreateSnapshot(b.Context())
		c.must(err)
		snapshot, err = backup.AwaitSnapshot(b.Context(), client, snapshot)
		c.must(err)
		return snapshot.GetId()
	}
	return grow(2), grow(*bulkPercent - 2)
}

func (c bulkCommands) compare(metric, want string, args ...string) {
	throttled := c.run(front.Trouble{Delay: 40 * time.Millisecond, Rate: 80e6}, want, args...)
	free := c.run(front.Trouble{}, want, args...)
	c.b.Logf("%s: %.2f s against %.2f s", metric, throttled.Seconds(), free.Seconds())
	c.b.ReportMetric(free.Seconds()/throttled.Seconds(), metric)
}

// run times a command that must print a text, and then removes what it has written.
func (c bulkCommands) run(trouble front.Trouble, want string, args ...string) time.Duration {
	b := c.b
	c.store.front.Disturb(trouble)
	command := exec.CommandContext(b.Context(), launcher.Binary(b), args...)
	command.Env = append(os.Environ(), c.store.Env()...)
	began := time.Now()
	out, err := command.CombinedOutput()
	took := time.Since(began)
	if err != nil || !strings.Contains(string(out), want) {
		b.Fatalf("%s: error %v, want %q in the output, which ends with:\n%s", args, err, want, out[max(0, len(out)-2000):])
	}
	for _, info := range c.store.list(b, "target/") {
		c.must(c.store.client.RemoveObject(b.Context(), bucketName, info.Key, miniogo.RemoveObjectOptions{}))
	}
	c.must(os.RemoveAll(c.output))
	return took
}
