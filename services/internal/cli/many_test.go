//go:build linux

package cli_test

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/sdk"
)

var streams = flag.Int("streams", 2000, "streams of TestIdleStreamsCostNothing; 1,000,000 in the long form")

// footprint is what a server takes that nobody uses. Files are all that it has open but
// those of etcd's log, which keeps its last few open whatever they hold, and those of its own,
// which are kept for use again: how many depends on how fast it was written, not on to what.
type footprint struct {
	resident, routines, logFiles int
	files                        []string
}

// adminServer is a server with an admin port.
type adminServer struct {
	*server
	admin string
}

func (s adminServer) footprint() (f footprint) {
	s.t.Helper()
	proc := fmt.Sprintf("/proc/%d/", s.PID())
	files, err := os.ReadDir(proc + "fd")
	status, err2 := os.ReadFile(proc + "status")
	if err := cmp.Or(err, err2); err != nil {
		s.t.Fatal(err)
	}
	for _, file := range files {
		if name, _ := os.Readlink(proc + "fd/" + file.Name()); strings.HasSuffix(name, ".log") {
			f.logFiles++
		} else if !strings.HasSuffix(name, ".wal") {
			f.files = append(f.files, name)
		}
	}
	f.resident = number(s.t, status, `VmRSS:\s+(\d+) kB`) << 10
	// The metric go_goroutines would include a varying number of the scrape's own.
	f.routines = number(s.t, s.get("/debug/pprof/goroutine?debug=1"), `^goroutine profile: total (\d+)`)
	return f
}

func (s adminServer) get(path string) []byte {
	s.t.Helper()
	r, err := http.Get("http://" + s.admin + path)
	if err != nil {
		s.t.Fatal(err)
	}
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return b
}

func number(t testing.TB, in []byte, pattern string) int {
	t.Helper()
	m := regexp.MustCompile(pattern).FindSubmatch(in)
	if m == nil {
		t.Fatalf("nothing like %s in %.2000s", pattern, in)
	}
	n, err := strconv.Atoi(string(bytes.TrimSpace(m[1])))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// Rows: T14. Of all streams one in a hundred has records and sleeps, the others were never
// written: a server that has them takes nothing more than one without, but memory for the
// catalog.
func TestIdleStreamsCostNothing(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		*streams = min(*streams, 200)
	}
	dir := t.TempDir()
	serve := func(data string, more ...string) adminServer {
		listen, err := loopback.Hold()
		admin, err2 := loopback.Hold()
		if err := cmp.Or(err, err2); err != nil {
			t.Fatal(err)
		}
		more = append(more, "--data", filepath.Join(dir, data), "--admin-listen", admin, "--auto-create", "--segment-age", "1s")
		return adminServer{newSingle(t, listen, more...).up(), admin}
	}
	empty := serve("empty") // It rests while the other one is filled.
	s := serve("many", "--hibernate-after", "2s")
	client, err := sdk.Dial(s.address)
	if err != nil {
		t.Fatal(err)
	}
	name := func(i int) string { return fmt.Sprintf("ns-%d/stream-%07d", i%10, i) }
	each := func(step int, do func(ctx context.Context, i int) error) time.Duration {
		t.Helper()
		began := time.Now()
		work, ctx := errgroup.WithContext(t.Context())
		var next atomic.Int64
		for range 128 {
			work.Go(func() error {
				for i := int(next.Add(1)-1) * step; i < *streams; i = int(next.Add(1)-1) * step {
					if err := do(ctx, i); err != nil {
						return err
					}
				}
				return nil
			})
		}
		if err := work.Wait(); err != nil {
			t.Fatal(err)
		}
		return time.Since(began)
	}
	t.Logf("%d streams made in %s", *streams, each(1, func(ctx context.Context, i int) error {
		_, err := client.CreateStream(ctx, name(i))
		return err
	}))
	appendTo := func(ctx context.Context, i int) error {
		_, err := client.Append(ctx, name(i), []sdk.Record{{Value: []byte(name(i))}})
		return err
	}
	t.Logf("one in a hundred written in %s", each(100, appendTo))
	for number(t, s.get("/metrics"), `(?m)^varve_shards (\d+)`) > 0 {
		time.Sleep(200 * time.Millisecond)
	}
	if err := client.Close(); err != nil {
		t.Fatal(err)
	}
	s.stop()

	began := time.Now()
	s = serve("many", "--hibernate-after", "1h")
	start := time.Since(began)
	// No condition says that nothing wakes the streams after a start, so the test gives that time to happen.
	time.Sleep(5 * time.Second)
	base, is := empty.footprint(), s.footprint()
	costsMore := func() bool { return is.routines > base.routines+2 || len(is.files) > len(base.files)+2 } // a connection more or less
	for end := time.Now().Add(15 * time.Second); costsMore() && time.Now().Before(end); pause(end) {
		is = s.footprint() // The last one may have met a periodic job.
	}
	t.Logf("start after %s; %d MiB resident, %d without streams", start, is.resident>>20, base.resident>>20)
	if costsMore() {
		t.Errorf("%+v with %d streams, %+v without", is, *streams, base)
	}
	if is.logFiles > 10 { // the current one, the next, and half of the budget's 16
		t.Errorf("%d log files while no stream has a tail", is.logFiles)
	}
	if per := (is.resident - base.resident) / *streams; *streams >= 1e6 && is.resident > 2<<30 {
		t.Errorf("%d bytes a stream, %d in all", per, is.resident)
	}
	if client, err = sdk.Dial(s.address); err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	var first []time.Duration
	for i := 0; i < *streams; i += 1000 {
		began := time.Now()
		if err := appendTo(t.Context(), i); err != nil {
			t.Fatal(err)
		}
		first = append(first, time.Since(began))
	}
	slices.Sort(first)
	t.Logf("first append to a sleeping stream: median %s, p99 %s of %d", first[len(first)/2], first[len(first)*99/100], len(first))
}
