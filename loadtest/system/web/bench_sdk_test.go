//go:build web && system

package web

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/sdk"
)

func BenchmarkPythonAppend(b *testing.B) {
	compareClients(b, installedSDKs.python, "bench.py", "append")
}

func BenchmarkPythonRead(b *testing.B) { compareClients(b, installedSDKs.python, "bench.py", "read") }

func BenchmarkTypeScriptAppend(b *testing.B) {
	compareClients(b, installedSDKs.javascript, "bench.js", "append")
}

// BenchmarkTypeScriptRead uses node:http. An application that has called or configured fetch keeps using that, and reads more slowly.
func BenchmarkTypeScriptRead(b *testing.B) {
	compareClients(b, installedSDKs.javascript, "bench.js", "read")
}

// compareClients reports the ratios of an SDK's rate to that of the language's Kafka client, on three brokers
// and a stream of three shards. The Kafka clients are idempotent and send about 1 MB at a time, as the SDKs do.
func compareClients(b *testing.B, program func(installedSDKs, testing.TB, ...string) *exec.Cmd, script, work string) {
	const records = 100_000
	s := installSDKs(b, "aiokafka==0.14.0")
	c := startCluster(b, clusterOptions{size: 3, kafka: true, flags: []string{"--auto-create"}})
	admin, addresses := c.client(b), map[string]string{"varve": c.urls(), "kafka": c.brokers[0].process.Kafka}
	var stream string
	measure := func(client, work string) (rate float64) {
		if work == "append" {
			stream += "s"
			_, err := admin.CreateStream(b.Context(), stream, sdk.CreateOptions{Shards: 3})
			check(b, err)
		}
		out, err := program(s, b, script, client+"-"+work, addresses[client], stream, fmt.Sprint(records)).CombinedOutput()
		if _, scanErr := fmt.Sscan(string(out[bytes.LastIndexByte(bytes.TrimSpace(out), '\n')+1:]), &rate); err != nil || scanErr != nil {
			b.Fatalf("%s: %v\n%s", client, err, out)
		}
		stats, err := admin.StreamStats(b.Context(), stream)
		if got := stats.GetContents().GetRecords(); err != nil || got != records {
			b.Fatalf("the stream has %d records (%v), want %d", got, err, records)
		}
		return rate
	}
	measure("varve", "append")
	for b.Loop() {
		ours := func() float64 { return measure("varve", work) }
		theirs := func() float64 { return measure("kafka", work) }
		pairs.Report(b, pairs.Figure, pairs.Measure(b, 6, ours, theirs))
	}
}

// BenchmarkBrowserBundle reports the KiB of a gzipped script that appends and reads.
func BenchmarkBrowserBundle(b *testing.B) {
	s := installSDKs(b)
	check(b, os.WriteFile(filepath.Join(s.dir, "small.js"), []byte(`import { connect } from "varve";
		const stream = connect(location.origin).stream("chat");
		await stream.append("hello");
		for await (const record of stream.read({ follow: true })) console.log(record.text());`), 0o600))
	for b.Loop() {
		script, err := os.ReadFile(s.bundle(b, "small.js"))
		check(b, err)
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		_, err = w.Write(script)
		check(b, err)
		check(b, w.Close())
		reportFigure(b, float64(packed.Len())/1024)
	}
}
