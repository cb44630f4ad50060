package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/procfs"

	"github.com/varve-io/varve/infra/testkit/loopback"
	launcher "github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket/dir"
	"github.com/varve-io/varve/tiering/pack"
)

// verify-memory, copy-memory and restore-memory: the peak resident memory of each command for 200,000 streams,
// against that for 20,000. The restore's catalog is in another process.
func BenchmarkRecoveryMemory(b *testing.B) {
	for b.Loop() {
		few, many := recoveryPeaks(b, 20_000), recoveryPeaks(b, 200_000)
		for name := range few {
			b.ReportMetric(many[name]/few[name], name)
		}
	}
}

func recoveryPeaks(b *testing.B, streams int) map[string]float64 {
	work := b.TempDir()
	url := "dir://" + filepath.Join(work, "bucket")
	if err := leaveSmallStreams(b.Context(), url, streams); err != nil {
		b.Fatal(err)
	}
	var ports [4]string
	for i := range ports {
		var err error
		if ports[i], err = loopback.Hold(); err != nil {
			b.Fatal(err)
		}
	}
	member := launcher.Single(launcher.Binary(b), ports[0], filepath.Join(work, "output"), "--await-restore", "--broker=member", "--objects", url,
		"--data", filepath.Join(work, "member"), "--catalog-peers=member=http://"+ports[1], "--catalog-listen=http://"+ports[2])
	member.Options.Ready = time.Hour // It waits for the restore.
	member.Start()
	defer member.Kill()
	return map[string]float64{
		"verify": peakOf(b, streams, "backup", "verify", "--from", url),
		"copy":   peakOf(b, streams, "backup", "copy", "--from", url, "--snapshot=1-1", "--to", url+"-copy"),
		"restore": peakOf(b, streams, "restore", "--yes", "--objects", url, "--broker=restorer", "--listen", ports[3],
			"--data", filepath.Join(work, "restorer"), "--catalog-endpoints=http://"+ports[2]),
	}
}

// peakOf returns the peak resident memory of a command, which must report all streams. The figure of wait4
// would include the memory of this process.
func peakOf(b *testing.B, streams int, args ...string) float64 {
	var out, log bytes.Buffer
	command := exec.CommandContext(b.Context(), launcher.Binary(b), args...)
	command.Stdout, command.Stderr = &out, &log
	if err := command.Start(); err != nil {
		b.Fatal(err)
	}
	done, peak := make(chan error, 1), uint64(0)
	go func() { done <- command.Wait() }()
	for ; len(done) == 0; time.Sleep(10 * time.Millisecond) {
		if p, err := procfs.NewProc(command.Process.Pid); err == nil {
			status, _ := p.NewStatus() // The process may just have ended.
			peak = max(peak, status.VmHWM)
		}
	}
	if err := <-done; err != nil || !strings.Contains(out.String(), unit.Count(streams, "stream")+", "+strings.Fields(unit.Count(streams, "stream"))[0]) {
		b.Fatalf("%s: error %v, want %d streams with records:\n%.2000s%s", args, err, streams, &out, &log)
	}
	b.Logf("%s of %d streams: %d MiB, %.1f s of processor time", args[:2], streams, peak>>20, (command.ProcessState.UserTime() + command.ProcessState.SystemTime()).Seconds())
	return float64(peak)
}

// leaveSmallStreams writes the bucket of a cluster whose streams hibernate with one record of 100 bytes each: full packs,
// their index, a checkpoint of the journal, and snapshot 1-1.
func leaveSmallStreams(ctx context.Context, url string, streams int) error {
	objects, err := dir.Open(ctx, url)
	if err != nil {
		return err
	}
	kv, features := memkv.New(memkv.Options{}), catalog.KnownFeatures()
	cluster, clusterErr := catalog.InitializeWithFeatures(ctx, kv, catalog.Cluster{ID: meta.ClusterID{1}, Level: 1, Generation: 1}, features)
	cat, catalogErr := catalog.Open(ctx, kv, catalog.Options{Features: features})
	store, err := tiering.New(tiering.Options{Bucket: objects, Cluster: cluster.ID})
	if err = errors.Join(clusterErr, catalogErr, err); err != nil {
		return err
	}
	defer func() { _ = errors.Join(store.Close(), objects.Close(), kv.Close()) }()
	if _, err := store.Claim(ctx, tiering.ClaimOptions{Level: cluster.Level}); err != nil {
		return err
	}
	l := &left{store: store, at: meta.MicrosOf(time.Now())}
	rows := catalog.Export{Cluster: cluster}
	for i := range streams {
		row := catalog.StreamRow{Name: meta.StreamName{Namespace: "bench", Name: fmt.Sprintf("user-%07d", i)}, Incarnation: meta.Incarnation(l.at), Shards: 1, Created: l.at}
		rows.Streams = append(rows.Streams, row)
		rows.Shards = append(rows.Shards, catalog.Asleep(row.Shard(0), lineage, 1, catalog.Base{Through: 2, Lineage: lineage, Mark: 3, Next: 1}))
	}
	return errors.Join(l.packs(ctx, rows.Streams), cat.Import(ctx, rows), journal.Checkpoint(ctx, cat, store), l.snapshot(ctx, rows))
}

func (l *left) packs(ctx context.Context, streams []catalog.StreamRow) error {
	payload, err := new(batch.Codec).Encode([]batch.Record{{Value: make([]byte, 100), Time: l.at.Time().UnixMilli()}}, batch.None, batch.NoProducer())
	records, state := walk([]entry.Entry{{Header: l.head(entry.Batch, 2, 0), Payload: payload}}), replica.SalvageState(nil, 2, 3, 1, l.at).Encode()
	content := make([]*pack.Slice, len(streams))
	for i := 0; i < len(streams) && err == nil; i++ {
		content[i], err = pack.NewSlice(pack.Header{
			Shard: streams[i].Shard(0), Lineage: lineage, Mark: 3, Epoch: 1, Level: 1, Vector: vector[0], FirstLSN: 1, NextLSN: 3, NextOffset: 1,
			Row: catalog.EncodeStream(streams[i]),
		}, records(ctx), state)
	}
	if err != nil {
		return err
	}
	root, entries := &pack.Root{Generation: 1, Number: 1, Time: l.at}, []pack.Entry(nil)
	for some := range slices.Chunk(content, int(int64(pack.MaxSize)/content[0].Size())) {
		key := pack.Key{Generation: 1, Kind: pack.Uploaded, Number: uint64(l.at) + uint64(len(entries)), ID: uuid.New()}
		ref, directory, err := l.store.PutPack(ctx, key, some)
		if err != nil {
			return err
		}
		root.Packs, entries = append(root.Packs, ref), append(entries, directory...)
	}
	root.Parts, err = l.store.PutParts(ctx, root.Number, entries)
	return errors.Join(err, l.store.PutRoot(ctx, root), l.store.PutMarker(ctx))
}

func (l *left) snapshot(ctx context.Context, rows catalog.Export) error {
	snap := &tiering.Snapshot{ID: meta.SnapshotID{Generation: 1, Number: 1}, Cluster: rows.Cluster.ID, Created: l.at, Level: rows.Cluster.Level}
	perPart := (tiering.MaxPart - 4<<10) / (&catalog.StreamShards{Stream: rows.Streams[0], Shards: rows.Shards[:1]}).Size()
	for some := range slices.Chunk(rows.Streams, perPart) {
		part := catalog.Export{Cluster: rows.Cluster, Streams: some, Shards: rows.Shards[:len(some)]}
		if err := l.store.PutPart(ctx, snap, part.Encode(), catalog.Place(some[0].Name)); err != nil {
			return err
		}
		rows.Shards = rows.Shards[len(some):]
	}
	return l.store.PutSnapshot(ctx, snap)
}
