package varve

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/sdk"
)

// Target is a running cluster: a [driver.Target] and a [driver.Meter].
type Target struct {
	servers, namespace string
	options            sdk.Options
	brokers            []*sdk.Broker
}

// Open asks a cluster for its brokers, and makes the namespace for the streams unless it
// exists. servers is as for [sdk.Dial]. It tries until ctx ends.
func Open(ctx context.Context, servers, namespace string) (*Target, error) {
	return OpenWith(ctx, servers, namespace, sdk.Options{})
}

// OpenTLS is [Open] with the TLS settings for https addresses. Nil means the system's roots.
func OpenTLS(ctx context.Context, servers, namespace string, config *tls.Config) (*Target, error) {
	return OpenWith(ctx, servers, namespace, sdk.Options{TLS: config})
}

// OpenWith is [Open] with options for the clients, such as a token.
func OpenWith(ctx context.Context, servers, namespace string, o sdk.Options) (*Target, error) {
	c, err := sdk.Dial(servers, o)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	t := &Target{servers: servers, namespace: namespace, options: o}
	if t.brokers, err = c.Brokers(ctx); err != nil {
		return nil, fmt.Errorf("ask %s for its brokers: %w", servers, err)
	}
	if _, err := c.CreateNamespace(ctx, namespace, nil, ""); err != nil && !errors.Is(err, sdk.ErrExists) {
		return nil, err
	}
	return t, nil
}

// Describe is [driver.Target]'s.
func (t *Target) Describe() driver.Description {
	d := driver.Description{Name: "Varve", Settings: map[string]string{"servers": t.servers, "brokers": strconv.Itoa(len(t.brokers))}}
	for _, b := range t.brokers {
		d.Version = max(d.Version, b.GetVersion())
	}
	return d
}

// Connect is [driver.Target]'s. The client is a [driver.Tailer].
func (t *Target) Connect(context.Context) (driver.Client, error) {
	c, err := sdk.Dial(t.servers, t.options)
	if err != nil {
		return nil, err
	}
	return &client{sdk: c, namespace: t.namespace}, nil
}

// Counters is [driver.Meter]'s. Fsyncs are those of the write-ahead log's group commits.
// A broker that serves its metrics on another address is left out.
func (t *Target) Counters(ctx context.Context) map[string]driver.Counters {
	scheme := "http://"
	if strings.HasPrefix(t.servers, "https://") {
		scheme = "https://"
	}
	web := http.DefaultClient
	if t.options.TLS != nil {
		web = &http.Client{Transport: &http.Transport{TLSClientConfig: t.options.TLS.Clone()}}
	}
	all := map[string]driver.Counters{}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, b := range t.brokers {
		asking.Go(func() {
			for _, address := range b.GetAddresses() {
				if !strings.Contains(address, "://") { // A broker with TLS advertises a URL.
					address = scheme + address
				}
				if c, err := scrape(ctx, web, address+"/metrics"); err == nil {
					mu.Lock()
					defer mu.Unlock()
					all[b.GetId()] = c
					return
				}
			}
		})
	}
	asking.Wait()
	return all
}

func scrape(ctx context.Context, web *http.Client, url string) (c driver.Counters, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return c, err
	}
	request.Close = true
	request.Header.Set("Accept-Encoding", "identity") // spares the server a compressor
	response, err := web.Do(request)
	if err != nil {
		return c, err
	}
	defer response.Body.Close()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(response.Body)
	sum := func(name string) (total float64) {
		if families[name] == nil {
			err = fmt.Errorf("%s has no metric %s", url, name)
		}
		for _, m := range families[name].GetMetric() {
			total += m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
		return total
	}
	c = driver.Counters{
		Started:       time.UnixMilli(int64(1000 * sum("process_start_time_seconds"))),
		Fsyncs:        uint64(sum("varve_wal_syncs_total")),
		StoreRequests: uint64(sum("varve_bucket_requests_total")),
		StoreRead:     uint64(sum("varve_bucket_read_bytes_total")),
		StoreWritten:  uint64(sum("varve_bucket_written_bytes_total")),
		CPU:           time.Duration(sum("process_cpu_seconds_total") * float64(time.Second)),
		Memory:        uint64(sum("process_resident_memory_bytes")),
	}
	return c, err
}
