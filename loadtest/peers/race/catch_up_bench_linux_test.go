package main

import (
	"crypto/rand"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/peers/internal/franz"
	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/meta/crc"
)

const backlogBytes, backlogRecord, backlogRounds = 256 << 20, 1 << 10, 8

// BenchmarkCatchUp measures a broker while a Kafka consumer reads batches of up to 1 MB from its log. The figure
// is its processor time against that of [copyLoop], and "read" is the bytes that it reads for each byte of a value.
func BenchmarkCatchUp(b *testing.B) { measureCatchUp(b, 1_000_000) }

// BenchmarkCatchUpSmall is [BenchmarkCatchUp] with the batches of Java's producer.
func BenchmarkCatchUpSmall(b *testing.B) { measureCatchUp(b, 16<<10) }

func measureCatchUp(b *testing.B, batchBytes int32) {
	setting := cluster.Plain(cluster.Binary(b), b.TempDir(), 1, "--auto-create")
	setting.KafkaNamespace = "default"
	c := cluster.ForTest(b, setting)
	mustSucceed(b, c.Start(b.Context()))
	client, err := franz.Brokers{c.KafkaServers}.Connect(b.Context())
	mustSucceed(b, err)
	closeAtEnd(b, client.Close)
	topic := driver.Stream{Name: "backlog", Shards: partitionCount / 3} // A broker's share in the comparison.
	mustSucceed(b, client.Create(b.Context(), topic))
	file := writeBacklog(b, c.KafkaServers, topic.Name, batchBytes)
	consume := func() {
		got := 0
		mustSucceed(b, client.Read(b.Context(), topic, false, func(_ driver.Position, value []byte) { got += len(value) }))
		if got != backlogBytes {
			b.Fatalf("the consumer got %d bytes, want %d", got, backlogBytes)
		}
	}
	consume() // Archiving ends meanwhile.

	for b.Loop() {
		var broker, loop, read float64
		for range backlogRounds {
			began, before := processUse(b, c.Brokers[0].PID())
			consume()
			ended, after := processUse(b, c.Brokers[0].PID())
			broker, read = broker+ended-began, read+float64(after-before)
			loop += copyLoop(b, file).Seconds()
		}
		const total = backlogRounds * backlogBytes
		b.Logf("the broker took %.2f s/GiB, and the loop %.2f", broker/total*(1<<30), loop/total*(1<<30))
		b.ReportMetric(broker/loop, "figure")
		b.ReportMetric(read/total, "read")
	}
}

// writeBacklog writes the same random bytes to a topic and to the file that it returns.
func writeBacklog(b *testing.B, broker, topic string, batchBytes int32) *os.File {
	producer, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.ProducerBatchMaxBytes(batchBytes), kgo.ProducerBatchCompression(kgo.NoCompression()))
	mustSucceed(b, err)
	defer producer.Close()
	file, err := os.Create(filepath.Join(b.TempDir(), "backlog"))
	mustSucceed(b, err)
	closeAtEnd(b, file.Close)
	data := make([]byte, 1<<20)
	_, _ = rand.Read(data) // It never fails.
	var first kgo.FirstErrPromise
	for range backlogBytes / len(data) {
		for at := 0; at < len(data); at += backlogRecord {
			producer.Produce(b.Context(), &kgo.Record{Topic: topic, Value: data[at : at+backlogRecord]}, first.Promise())
		}
		_, err = file.Write(data)
		mustSucceed(b, err)
	}
	mustSucceed(b, first.Err())
	mustSucceed(b, file.Sync())
	return file
}

func processUse(b *testing.B, pid int) (seconds float64, bytesRead uint64) {
	p, err := procfs.NewProc(pid)
	mustSucceed(b, err)
	stat, err := p.Stat()
	mustSucceed(b, err)
	moved, err := p.IO()
	mustSucceed(b, err)
	return stat.CPUTime(), moved.RChar
}

// copyLoop returns the processor time of a thread that reads a file through a buffer of 256 KiB, computes its
// checksums and writes it to a loopback socket.
func copyLoop(b *testing.B, file *os.File) time.Duration {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	mustSucceed(b, err)
	closeAtEnd(b, listener.Close)
	out, err := net.Dial("tcp", listener.Addr().String())
	mustSucceed(b, err)
	in, err := listener.Accept()
	mustSucceed(b, err)
	closeAtEnd(b, in.Close)
	var receiver sync.WaitGroup
	defer receiver.Wait()
	defer func() { _ = out.Close() }()
	receiver.Go(func() { // The wrappers make the copy use this buffer.
		_, _ = io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{in}, make([]byte, 1<<20))
	})

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	buffer, began := make([]byte, 256<<10), threadTime(b)
	for at := 0; at < backlogBytes && err == nil; at += len(buffer) {
		if _, err = file.ReadAt(buffer, int64(at)); err == nil {
			crc.Sum(buffer)
			_, err = out.Write(buffer)
		}
	}
	mustSucceed(b, err)
	return threadTime(b) - began
}

func threadTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	mustSucceed(b, syscall.Getrusage(syscall.RUSAGE_THREAD, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
