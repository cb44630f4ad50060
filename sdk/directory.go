package sdk

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/varve-io/varve/sdk/link"
)

const (
	// noVersion is not the version of any list of brokers.
	noVersion = "none"
	// mostBrokers is the number of remembered brokers above which those that are no longer
	// registered are forgotten.
	mostBrokers = 64
	// pollLimit bounds a request for the list of brokers, which a server holds for up to 10 s.
	pollLimit = 15 * time.Second
	// pollPause lies between two such requests.
	pollPause = 50 * time.Millisecond
	// replacedAfter is how long a cluster must be silent before one that answers at the
	// seeds takes its place.
	replacedAfter = pollLimit
)

// directory is what a client knows of its cluster. The seeds are the addresses given to
// [Dial]; the first broker that names its cluster decides which one is meant.
type directory struct {
	client *Client
	seeds  []string // base URLs

	mu       sync.Mutex
	cluster  string            // empty until a broker has named it
	heard    time.Time         // when a broker of it last answered
	version  string            // of the list that came last
	brokers  map[string]string // base URLs by broker id
	seeded   map[string]bool   // ids of the brokers that have answered at a seed
	foreign  map[string]string // by seed: the other cluster that answered there last
	entry    string            // base URL of the broker that is used in place of the seeds
	watching bool
}

// address sets the headers of a request that say what the client knows.
func (d *directory) address(h http.Header) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.cluster != "" {
		h.Set(link.ClusterHeader, d.cluster)
	}
	if h.Get(link.VersionHeader) == "" {
		h.Set(link.VersionHeader, cmp.Or(d.version, noVersion))
	}
}

// name returns the name of the cluster that the client uses.
func (d *directory) name() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.cluster
}

// learn takes in the headers of a response from a base URL.
func (d *directory) learn(base string, h http.Header) {
	cluster := h.Get(link.ClusterHeader)
	if cluster == "" {
		return
	}
	seed := slices.Contains(d.seeds, base)
	d.mu.Lock()
	defer d.mu.Unlock()
	if cluster != d.cluster {
		if d.cluster != "" && (!seed || !d.replaced(base, cluster)) {
			return
		}
		d.cluster, d.version, d.entry = cluster, "", ""
		d.brokers, d.seeded, d.foreign = map[string]string{}, map[string]bool{}, map[string]string{}
	}
	d.heard = time.Now()
	if seed {
		d.seeded[h.Get(link.BrokerHeader)] = true
		delete(d.foreign, base)
	}
	version := h.Get(link.VersionHeader)
	d.version = cmp.Or(version, d.version)
	if version != "" {
		d.merge(h.Get(link.BrokersHeader))
		d.watching = d.watching || d.client.start(d.watch)
	}
}

func secure(base string) bool { return strings.HasPrefix(base, "https:") }

// replaced notes that another cluster answers at a seed, and reports whether the client is to
// go on with that one: the former is not found elsewhere, and the other one answers at all
// seeds or may have been restored from it. d.mu is held.
func (d *directory) replaced(seed, cluster string) bool {
	d.foreign[seed] = cluster
	silent := time.Since(d.heard) >= replacedAfter
	if slices.ContainsFunc(d.seeds, func(s string) bool { return d.foreign[s] != cluster }) {
		return silent && laterGeneration(cluster, d.cluster)
	}
	elsewhere := slices.ContainsFunc(slices.Collect(maps.Values(d.brokers)), func(base string) bool { return !slices.Contains(d.seeds, base) })
	return len(d.brokers) < 2 || !elsewhere || silent
}

// laterGeneration reports whether a cluster has a higher generation than another, as it has when
// it was restored from that one. Names have the form ID.GENERATION; a restore changes both.
func laterGeneration(cluster, former string) bool {
	_, generation, _ := strings.Cut(cluster, ".")
	_, formerGeneration, _ := strings.Cut(former, ".")
	n, err := strconv.ParseUint(generation, 10, 32)
	m, formerErr := strconv.ParseUint(formerGeneration, 10, 32)
	return err == nil && formerErr == nil && n > m
}

// merge takes in a list of brokers. One that is not in it may be restarting, and is kept.
// d.mu is held.
func (d *directory) merge(list string) {
	brokers, _ := url.ParseQuery(list) // it returns the entries that are well-formed
	if len(d.brokers) > mostBrokers {
		clear(d.brokers)
	}
	for id := range brokers {
		if base, err := d.brokerURL(brokers.Get(id)); err == nil {
			d.brokers[id] = base
		}
	}
}

// several reports whether there is more than one server to try.
func (d *directory) several() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.seeds) > 1 || len(d.brokers) > 1
}

// find returns the base URL of a broker that answers at an address other than the seeds, or "".
// With seeded it considers only brokers that have answered at a seed before.
func (d *directory) find(ctx context.Context, seeded bool) string {
	d.mu.Lock()
	entry, brokers := d.entry, maps.Clone(d.brokers)
	maps.DeleteFunc(brokers, func(id, base string) bool { return seeded && !d.seeded[id] || slices.Contains(d.seeds, base) })
	d.mu.Unlock()
	if entry != "" && !seeded {
		return entry
	}
	ids := slices.Collect(maps.Keys(brokers))
	rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	probes := make([]*probe, len(ids))
	for i, id := range ids {
		probes[i] = d.client.at(target{base: brokers[id]}).probe()
	}
	for i, id := range ids {
		if probes[i].reaches(ctx, id) {
			d.mu.Lock()
			defer d.mu.Unlock()
			d.entry = brokers[id]
			return d.entry
		}
	}
	return ""
}

// forget makes find look for a broker again, if it last returned this one.
func (d *directory) forget(base string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.entry == base {
		d.entry = ""
	}
}

// watch keeps the list of brokers current until the client is closed, so that a client that
// is idle while brokers move knows where they went.
func (d *directory) watch() {
	ctx, r, version := d.client.ctx, d.client.newRoute(), noVersion
	r.background = true
	for sleep(ctx, pollPause) == nil {
		poll, cancel := context.WithTimeout(ctx, pollLimit)
		answer, err := r.server(poll).brokers(poll, version)
		cancel()
		if err == nil && answer.StatusCode != http.StatusNoContent {
			err = errors.New(answer.Status)
		}
		if err != nil {
			_ = r.failed(ctx, &Error{Retryable: true, Err: err}) // the loop looks at ctx
			continue
		}
		version = cmp.Or(answer.Header.Get(link.VersionHeader), version)
		r.worked()
	}
}
