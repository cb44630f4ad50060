package cli_test

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// peakGrowth returns how far a server's resident memory rose while f ran, in MiB.
func peakGrowth(t *testing.T, s *server, f func()) int {
	t.Helper()
	dir := fmt.Sprint("/proc/", s.PID())
	peak := func() (kib int) {
		status, err := os.ReadFile(dir + "/status")
		_, rest, _ := strings.Cut(string(status), "VmHWM:")
		if _, scanErr := fmt.Sscan(rest, &kib); err != nil || scanErr != nil {
			t.Fatalf("reading the peak memory: %v, %v", err, scanErr)
		}
		return kib
	}
	before := peak()
	f()
	return (peak() - before) >> 10
}

func TestLimitsAreRefusedInLittleMemory(t *testing.T) {
	t.Parallel()
	const appendCall, json, binary = "StreamService/Append", "application/json", "application/proto"
	repeat := func(head, element, tail string) func(int) string {
		return func(size int) string { return head + strings.Repeat(element, size/len(element)) + tail }
	}
	bomb, err := new(batch.Codec).Encode([]batch.Record{{Value: make([]byte, 15<<20)}}, batch.Zstd, batch.NoProducer())
	if err != nil {
		t.Fatal(err)
	}
	compressed, _ := proto.Marshal(&varvev1.AppendRequest{Stream: "a/b", Batch: bomb})
	// Without GOGC, the garbage that the server allows depends on how quickly the requests follow each other.
	setenv(t, "GOMAXPROCS=2", "GOGC=100")
	s := dev(t, "--data", t.TempDir(), "--memory-limit", "256MiB")
	good(t, s.address, "x\n", "append", "a/b")
	refuse := func(what, call, contentType string, body []byte) {
		r, text := request(t, "POST", "http://"+s.address+"/varve.v1."+call, bytes.NewReader(body), "Content-Type", contentType)
		if r.StatusCode != http.StatusBadRequest || len(text) > 2<<10 {
			t.Errorf("%s of %d bytes: %s with %d bytes, want a short 400: %.200s", what, len(body), r.Status, len(text), text)
		}
	}
	// The peak never falls, so the bound on the sum is a bound on each request.
	const most = 120
	grown := 0
	for _, c := range []struct {
		what, call, contentType string
		body                    func(size int) string
	}{
		{"empty records", appendCall, json, repeat(`{"stream":"a/b","records":[`, "{},", "{}]}")},
		{"empty headers", appendCall, json, repeat(`{"stream":"a/b","records":[{"headers":[`, "{},", "{}]}]}")},
		{"empty protobuf records", appendCall, binary, repeat("", "\x2a\x00", "")},
		{"commits", "GroupService/CommitPositions", binary, repeat("", "\x22\x00", "")},
		{"shards", "StatsService/GetReplicaStats", json, repeat(`{"shards":[`, "{},", "{}]}")},
		{"names", "ClusterService/MoveShard", json, repeat(`{"brokers":[`, `"",`, `""]}`)},
		{"nested arrays", appendCall, json, repeat(`{"records":`, "[", "")},
		{"nested groups", appendCall, binary, repeat("", "\x9b\x06", "")},
		{"a bad value", appendCall, json, repeat(`{"records":[{"value":"`, "!", `"}]}`)},
		{"a long name", appendCall, json, repeat(`{"stream":"`, "x", `"}`)},
	} {
		for _, size := range []int{500 << 10, 5000 << 10} {
			body := c.body(size)
			if size < 1<<20 { // This size is within some of the limits.
				body += "\xff"
			}
			growth := peakGrowth(t, s, func() { refuse(c.what, c.call, c.contentType, []byte(body)) })
			t.Logf("%s of %d KiB: the peak rose by %d MiB", c.what, size>>10, growth)
			if grown += growth; grown > most {
				t.Fatalf("after %s of %d bytes the peak memory has risen by %d MiB, want at most %d", c.what, size, grown, most)
			}
		}
	}
	for _, clients := range []int{5, 50} {
		growth := peakGrowth(t, s, func() {
			var calls sync.WaitGroup
			for range clients {
				calls.Go(func() { refuse("a compressed batch", appendCall, binary, compressed) })
			}
			calls.Wait()
		})
		t.Logf("%d compressed batches at once: the peak rose by %d MiB", clients, growth)
		if growth > most {
			t.Errorf("%d compressed batches at once raised the peak memory by %d MiB, want at most %d", clients, growth, most)
		}
	}
	good(t, s.address, "x\n", "append", "a/b")
}
