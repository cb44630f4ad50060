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

// restoreResult is what came of a restore.
type restoreResult struct {
	ends   map[check.Log]uint64   // where each shard goes on, as the command said
	relies time.Time              // when it began to read what the old cluster had left
	gone   map[check.Log][]uint64 // offsets that had been acknowledged; nil where an older state was asked for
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
// The table is woken at once to plan its compaction, and may archive before a slow client has read.
var restoreWrites = regexp.MustCompile(`^(claims/|owners/|journal/|tombstones/~files/|roots/|packs/[0-9a-f]+/(rewritten|index)/0*1-|` +
	`manifests/(` + bankNamespace + `|` + restoredTable + `|varve~internal/of~[^/]*~dead~[^/]*)/)`)

// restore makes a cluster of what the bucket holds, and checks what that asked of the object store.
func (d *disaster) restore(ctx context.Context, c *Cluster, more ...string) (*restoreResult, error) {
	for _, b := range c.Brokers[1:] {
		b.Start() // they wait for the restore
	}
	begin := time.Now()
	out, _, err := c.Brokers[0].Restore(ctx, append(more, "--json", "--yes")...)
	if err != nil {
		return nil, err
	}
	r := &restoreResult{}
	if r.ends, err = ends(out); err != nil {
		return nil, err
	}
	for _, log := range d.load.logs() {
		r.ends[log] += 0 // where a shard had nothing archived, all of it is gone
	}
	c.Brokers[0].Start()
	asked := time.Now()
	if d.load.client, err = cluster.Dial(c.Servers); err != nil {
		return nil, err
	}
	d.load.numbers.Ask(c.Servers)
	orders := d.load.streams[0]
	for _, err := range d.load.client.Read(ctx, orders.producer.Stream, sdk.FromStart(), sdk.Limit(1)) {
		if err != nil {
			return nil, err
		}
	}
	read := time.Now()
	d.quiet(c.front, begin, asked, read)
	r.gone = r.cut(&d.load.past)
	numbered := d.load.numbers.Notes.All()
	for log, offsets := range r.cut(&numbered) {
		r.gone[log] = offsets
	}
	if err := d.load.one(ctx, orders, sdk.AckQuorum); err != nil {
		return nil, err
	}
	// It looks around while it waits, and then again.
	if looks := front.Only(c.front.Between(begin, asked), "LIST", "tombstones/"); len(looks) > 0 {
		r.relies = looks[len(looks)-1].At
	}
	return r, c.Serving(ctx)
}

// quiet checks that nothing is copied: until the first record was read, nothing is written
// to the object store but the claim, the journal, the first root with its cuts, and the tombstones of purges
// that the cluster resumes. Before it was asked for no segment is read.
func (d *disaster) quiet(f *front.Front, begin, asked, read time.Time) {
	var wrong []error
	for _, r := range f.Between(begin, read) {
		if r.Verb == "COPY" || r.Verb == "POST" || r.Verb == "PUT" && !restoreWrites.MatchString(r.Key) {
			wrong = append(wrong, fmt.Errorf("%s %s", r.Verb, r.Key))
		}
	}
	for _, r := range front.Only(f.Between(begin, asked), "GET", "streams/") {
		// To count the records of a compacted segment, the restore reads its index.
		isTable := strings.HasPrefix(r.Key, "streams/"+restoredTable+"/")
		// The restore reads the coordinator's log to name the transactions that may be restored only in part.
		isCoordinator := strings.HasPrefix(r.Key, "streams/varve~internal/transactions/")
		if !isTable && !isCoordinator {
			wrong = append(wrong, fmt.Errorf("GET %s", r.Key))
		}
	}
	d.expect(errors.Join(wrong...), "a restore writes only the claim, the journal, tombstones and the first root, and reads no segment")
}

// cut takes back what clients were told of records that are not in the restored cluster:
// these must be nowhere. It returns their offsets.
func (r *restoreResult) cut(h *check.History) map[check.Log][]uint64 {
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
