package bench

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"testing"
	"time"

	miniogo "github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/testkit/conda"
	launcher "github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// backup-copy: the bytes a second that a first "varve backup copy" stores in a second MinIO, against
// "rclone copy" of the same bucket. Each time covers the whole command, so Varve's includes its snapshot.
func BenchmarkBackupCopy(b *testing.B) {
	rclone, err := conda.Rclone().Find()
	if err != nil {
		b.Fatal(err)
	}
	s := newBackupSource(b)
	ours := func() { s.copy(b) }
	theirs := func() {
		command := exec.CommandContext(b.Context(), rclone, "copy", "--config=", s.from.RcloneRemote(bucketName), s.to.RcloneRemote(bucketName))
		command.Env = []string{} // The user's settings do not apply.
		if out, err := command.CombinedOutput(); err != nil {
			b.Fatalf("rclone copy: %v\n%s", err, out)
		}
	}
	for b.Loop() {
		report(b, func() float64 { return s.rate(b, ours) }, func() float64 { return s.rate(b, theirs) })
	}
}

// backup-increment: the bytes that a second copy sends after every stream has grown by 1%, as a
// percentage of those that the first one sent.
func BenchmarkBackupIncrement(b *testing.B) {
	for b.Loop() {
		s := newBackupSource(b)
		first := s.copy(b)
		s.grow(b, 1)
		second := s.copy(b)
		b.Logf("the first copy sent %.0f bytes, and the second %.0f", first, second)
		figure(b, 100*second/first)
	}
}

// backupSource is a broker with the default settings, its object store, and another one for copies.
type backupSource struct {
	*launcher.Cluster
	from, to *objects
}

func newBackupSource(b *testing.B) *backupSource {
	s := &backupSource{from: newObjects(b), to: newObjects(b)}
	setting := launcher.Plain(launcher.Binary(b), b.TempDir(), 1, "--auto-create")
	setting.Objects, setting.Env = s.from.URL(bucketName, ""), s.from.Env()
	for _, variable := range s.to.Env() {
		setting.Env = append(setting.Env, "TO_"+variable)
	}
	s.Cluster = launcher.ForTest(b, setting)
	if err := s.Start(b.Context()); err != nil {
		b.Fatal(err)
	}
	s.grow(b, 100)
	return s
}

// grow archives a percentage of the data set: random records of 1 KiB, of which 4 streams have
// 100,000 each in segments, and 1,000 streams have 100 each in packs.
func (s *backupSource) grow(b *testing.B, percent int) {
	const large, small = 4, 1000
	ctx, c := b.Context(), dial(b, s.Servers)
	record := func() sdk.Record {
		value := make([]byte, 1<<10)
		_, _ = rand.Read(value) // It never fails.
		return sdk.Record{Value: value}
	}
	var streams errgroup.Group
	streams.SetLimit(128)
	for i := range large + small {
		streams.Go(func() (err error) {
			name, records := fmt.Sprint("bench/s", i), percent
			if i < large {
				records *= 1000
			}
			p := c.Producer(name)
			for n := 1; n < records && err == nil; n++ {
				err = p.AppendAsync(ctx, record(), nil)
			}
			if err = errors.Join(err, p.Close(ctx)); err == nil {
				_, err = c.Append(ctx, name, []sdk.Record{record()}, sdk.AppendOptions{Idempotent: true, Ack: sdk.AckArchive})
			}
			return err
		})
	}
	if err := streams.Wait(); err != nil {
		b.Fatal(err)
	}
}

// copy runs "varve backup copy", and returns the bytes that it sent.
func (s *backupSource) copy(b *testing.B) float64 {
	var result struct {
		Sent float64 `json:"sent_bytes"`
	}
	out, _, err := s.Brokers[0].Command(b.Context(), "backup", "copy", "--json", "--server", s.Servers, "--to", s.to.URL(bucketName, ""))
	if err == nil {
		err = json.Unmarshal([]byte(out), &result)
	}
	if err != nil {
		b.Fatal(err)
	}
	return result.Sent
}

// rate returns the bytes a second that a command stores in the target, and empties the target.
func (s *backupSource) rate(b *testing.B, command func()) float64 {
	start := time.Now()
	command()
	took := time.Since(start)
	var stored int64
	for _, info := range s.to.list(b, "") {
		stored += info.Size
		if err := s.to.client.RemoveObject(b.Context(), bucketName, info.Key, miniogo.RemoveObjectOptions{}); err != nil {
			b.Fatal(err)
		}
	}
	return float64(stored) / took.Seconds()
}
