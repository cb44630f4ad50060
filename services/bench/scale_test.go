package bench

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	launcher "github.com/varve-io/varve/loadtest/cluster"
)

const scaleRecord = "record"

// scaleStream returns names that are in no order, as those of sessions are.
func scaleStream(i int) string {
	sum := sha256.Sum256(fmt.Append(nil, i))
	return fmt.Sprintf("users/chat/%x", sum[:16])
}

// scaleRun is three brokers with the default settings, and streams that have one record each.
type scaleRun struct {
	cluster
	http     *http.Client
	streams  int
	ttl      time.Duration // Of new streams, unless it is 0.
	patience time.Duration // Of until.

	repeated atomic.Int64 // Writes that failed, and were sent again.
}

func newScale(b *testing.B, setting launcher.Setting, streams int) *scaleRun {
	c := launcher.ForTest(b, setting)
	return &scaleRun{
		cluster: cluster{c, b, c.Servers}, streams: streams, patience: 5 * time.Minute,
		http: &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 2000}},
	}
}

// create creates a range of the streams with 64 callers.
func (r *scaleRun) create(first, end int) {
	var taken atomic.Int64
	next := func() int { return first + int(taken.Add(1)) - 1 }
	var callers sync.WaitGroup
	for range 64 {
		callers.Go(func() {
			for i := next(); i < end && !r.b.Failed(); i = next() {
				r.write(http.MethodPut, i%len(r.Brokers), i)
			}
		})
	}
	callers.Wait()
}

// until repeats an attempt until it succeeds.
func (r *scaleRun) until(pause time.Duration, attempt func() error) {
	for began := time.Now(); ; time.Sleep(pause) {
		err := attempt()
		if err == nil {
			return
		}
		if time.Since(began) > r.patience {
			r.b.Error(err)
			return
		}
	}
}

func (r *scaleRun) write(method string, broker, stream int) {
	url := fmt.Sprintf("http://%s/v1/stream/%s", r.Brokers[broker].Options.Address, scaleStream(stream))
	first := true
	r.until(50*time.Millisecond, func() error {
		if !first {
			r.repeated.Add(1)
		}
		first = false
		request, err := http.NewRequestWithContext(r.b.Context(), method, url, strings.NewReader(scaleRecord))
		if err != nil {
			return err
		}
		request.Header.Set("Content-Type", "text/plain")
		if method == http.MethodPut && r.ttl > 0 {
			request.Header.Set("Stream-TTL", fmt.Sprint(int(r.ttl.Seconds())))
		}
		response, err := r.http.Do(request)
		if err != nil {
			return err
		}
		defer func() { _ = response.Body.Close() }()
		if body, _ := io.ReadAll(response.Body); response.StatusCode >= 300 {
			return fmt.Errorf("%s %s: %s: %s", method, url, response.Status, body)
		}
		return nil
	})
}

// usage returns the processor seconds and resident MiB of all brokers. A scrape would itself cost them time.
func (r *scaleRun) usage() (cpu, mib float64) {
	for _, b := range r.Brokers {
		p, err := procfs.NewProc(b.PID())
		if err != nil {
			r.b.Fatal(err)
		}
		stat, err := p.Stat()
		if err != nil {
			r.b.Fatal(err)
		}
		cpu, mib = cpu+stat.CPUTime(), mib+float64(stat.ResidentMemory())/(1<<20)
	}
	return cpu, mib
}

// restart starts a broker and waits until the cluster is healthy.
func (r *scaleRun) restart(b *launcher.Broker) {
	b.Start()
	r.until(time.Second, func() error { return b.Serving(r.b.Context()) })
	r.until(time.Second, func() error {
		_, _, err := b.Command(r.b.Context(), "cluster", "status", "--check", "--server", r.Brokers[0].Options.Address)
		return err
	})
}

// longestAppend writes to some streams during an event and for six seconds after it. Each rests for 200 ms between
// two appends, or for as long as keeps all of them at 1,000 appends a second.
func (r *scaleRun) longestAppend(written int, event func()) float64 {
	ctx, stop := context.WithCancel(r.b.Context())
	waits, rest := make([]float64, written), time.Duration(max(200, written))*time.Millisecond
	var writers sync.WaitGroup
	for w := range waits {
		writers.Go(func() {
			for pause := rest * time.Duration(w) / time.Duration(written); launcher.Sleep(ctx, pause) == nil; pause = rest {
				began := time.Now()
				r.write(http.MethodPost, 0, w*r.streams/written)
				waits[w] = max(waits[w], time.Since(began).Seconds())
			}
		})
	}
	event()
	time.Sleep(6 * time.Second)
	stop()
	writers.Wait()
	return slices.Max(waits)
}
