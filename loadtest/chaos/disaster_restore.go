package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/varve-io/varve/infra/testkit/front"
	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// Restored is what came of a restore.
type Restored struct {
	ends   map[check.Log]uint64   // where each shard goes on, as the command said
	relies time.Time              // when it began to read what the old cluster had left
	gone   map[check.Log][]uint64 // offsets that had been acknowledged; nil where an older state was asked for
}

// varve runs a command of the binary with the settings of the first broker.
func (p *Play) varve(ctx context.Context, c *Side, command string, more ...string) (out, log string, err error) {
	return p.run(ctx, c, append(append([]string{command}, c.Brokers[0].Options.Args[1:]...), more...)...)
}

// run runs the binary on the side of a cluster, and returns what it wrote to its two outputs.
func (p *Play) run(ctx context.Context, c *Side, args ...string) (out, log string, err error) {
	return c.Brokers[0].Command(ctx, args...)
}

// ends reads where shards go on from what a restore prints.
func ends(out string) (map[check.Log]uint64, error) {
	all := map[check.Log]uint64{}
	for lines := bufio.NewScanner(strings.NewReader(out)); lines.Scan(); {
		var s struct {
			Stream      string `json:"stream"`
			Incarnation uint64 `json:"incarnation"`
			Shard       uint32 `json:"shard"`
			Next        uint64 `json:"next_offset"`
		}
		if err := json.Unmarshal(lines.Bytes(), &s); err != nil {
			return nil, fmt.Errorf("%q: %w", lines.Text(), err)
		}
		if strings.HasPrefix(s.Stream, namespace+"/") { // The others have checks of their own.
			all[check.Log{Stream: s.Stream, Incarnation: s.Incarnation, Shard: s.Shard}] = s.Next
		}
	}
	return all, nil
}

// restoreWrites matches claims and their notes, the journal, roots, and the packs and index parts of a first root.
// A shard also gets a new manifest if the restore aborts a transaction in it, or sets a group back. That includes
// the queue's dead letters, whose position is stored again when the redriven letter is trimmed.
var restoreWrites = regexp.MustCompile(`^(claims/|owners/|journal/|tombstones/~files/|roots/|packs/[0-9a-f]+/(rewritten|index)/0*1-|` +
	`manifests/(` + bankNamespace + `|varve~internal/of~[^/]*~dead~[^/]*)/)`)

var waited = regexp.MustCompile(` wait=(\S+)`)

// restore makes a cluster of what the bucket holds, and says how long that took and what
// it asked of the object store.
func (p *Play) restore(ctx context.Context, c *Side, more ...string) (*Restored, error) {
	for _, b := range c.Brokers[1:] {
		b.Start() // they wait for the restore
	}
	begin := time.Now()
	out, log, err := p.varve(ctx, c, "restore", append(more, "--json", "--yes")...)
	if err != nil {
		return nil, err
	}
	r := &Restored{}
	if r.ends, err = ends(out); err != nil {
		return nil, err
	}
	for _, log := range p.load.logs() {
		r.ends[log] += 0 // where a shard had nothing archived, all of it is gone
	}
	window := time.Duration(0)
	if found := waited.FindStringSubmatch(log); found != nil {
		if window, err = time.ParseDuration(found[1]); err != nil {
			return nil, err
		}
	}
	c.Brokers[0].Start()
	asked := time.Now()
	if p.load.client, err = cluster.Dial(c.Servers); err != nil {
		return nil, err
	}
	p.load.numbers.Ask(c.Servers)
	orders := p.load.streams[0]
	for _, err := range p.load.client.Read(ctx, orders.producer.Stream, sdk.FromStart(), sdk.Limit(1)) {
		if err != nil {
			return nil, err
		}
	}
	read := time.Now()
	p.quiet(c.front, begin, asked, read)
	r.gone = r.cut(&p.load.past)
	numbered := p.load.numbers.Notes.All()
	for log, offsets := range r.cut(&numbered) {
		r.gone[log] = offsets
	}
	if err := p.load.one(ctx, orders, sdk.AckQuorum); err != nil {
		return nil, err
	}
	p.check(nil, "first read after %.1f s and first append after %.1f s, besides %.1f s in which the restore waited for deletes of the old cluster",
		(read.Sub(begin) - window).Seconds(), (time.Since(begin) - window).Seconds(), window.Seconds())
	// It looks around while it waits, and then again.
	if looks := front.Only(c.front.Between(begin, asked), "LIST", "tombstones/"); len(looks) > 0 {
		r.relies = looks[len(looks)-1].At
	}
	return r, c.Serving(ctx)
}

// quiet checks that nothing is copied: until the first record was read, nothing is written
// to the object store but the claim, the journal, the first root with its cuts, and the tombstones of purges
// that the cluster resumes. Before it was asked for no segment is read.
func (p *Play) quiet(f *front.Front, begin, asked, read time.Time) {
	count, wrong := map[string]int{}, []error(nil)
	for _, r := range f.Between(begin, read) {
		count[r.Verb]++
		if r.Verb == "COPY" || r.Verb == "POST" || r.Verb == "PUT" && !restoreWrites.MatchString(r.Key) {
			wrong = append(wrong, fmt.Errorf("%s %s", r.Verb, r.Key))
		}
	}
	for _, r := range front.Only(f.Between(begin, asked), "GET", "streams/") {
		// To count the records of a compacted segment, the restore reads its index.
		if !strings.HasPrefix(r.Key, "streams/"+tableName+"/") {
			wrong = append(wrong, fmt.Errorf("GET %s", r.Key))
		}
	}
	p.check(errors.Join(wrong...), "until then the object store saw %d LIST, %d GET and HEAD, and %d PUT, the claim, the journal, tombstones and the first root",
		count["LIST"], count["GET"]+count["HEAD"], count["PUT"])
}

// cut takes back what clients were told of records that are not in the restored cluster:
// these must be nowhere. It returns their offsets.
func (r *Restored) cut(h *check.History) map[check.Log][]uint64 {
	gone := map[check.Log][]uint64{}
	for i := range h.Appends {
		a := &h.Appends[i]
		if end, lives := r.ends[a.Log]; a.Outcome == check.Acked && lives && a.Offset >= end {
			gone[a.Log] = append(gone[a.Log], a.Offset)
			a.Outcome = check.Refused
		}
	}
	return gone
}
