package model

import (
	"context"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// purgeUnderReaders purges a source of a feed, and then reads the feed in all ways. It may first bring the feed back
// from a snapshot that has the copies.
func (r *run) purgeUnderReaders(f *stream) {
	s := r.sourceOf(f)
	if s == nil {
		return
	}
	r.heal() // A broker that is cut off from the catalog learns of a purge only when it returns.
	r.write(s, 0, viaConnect, false)
	if other := r.sourceOf(f); other != nil {
		r.write(other, 0, viaConnect, false)
	}
	r.checkFeed(f)
	id := ""
	if r.oneIn(3) {
		id = r.uncheckedSnapshot(false)
	}
	r.purge(s.name)
	r.checkFeedReaders(f)
	if id != "" {
		r.undeleteFrom(id, r.snapshots[id].streams[f.name])
		r.checkFeedReaders(r.streams[f.name])
	}
}

// expireCopies checks that the feeds of a namespace have inherited its short retention, which may remove all their copies.
func (r *run) expireCopies(namespace string, age time.Duration) {
	for _, f := range r.list(namespace + "/") {
		if !isFeed(f) {
			continue
		}
		if got := r.describeFeed(f).GetStream().GetEffective().GetRetentionAge().AsDuration(); got != age {
			fail("the feed %s has the retention %v, want that of its namespace, %v", f.name, got, age)
		}
		f.since = r.serial.Load()
	}
}

// failIfPurged checks a copy that a reader has got.
func (r *run) failIfPurged(reader string, f *stream, c feedCopy) {
	if at, purged := r.purgedAt(c.origin); purged {
		fail("%s gets the copy %+v from the feed %s, %v after the purge of its source", reader, c, f.name, time.Since(at))
	}
}

// checkFeedReaders checks that no reader gets a copy from a purged source, and that all get the other copies.
func (r *run) checkFeedReaders(f *stream) {
	r.say("read the feed %s in all ways", f.name)
	readers := map[string]func(number uint32) []record{
		"a read session": func(n uint32) []record { return r.readInZone(f, n, oneOf(r, "", "a", "b", "c"), sdk.FromStart()) },
		"an HTTP reader": func(n uint32) []record { return r.read(f, n, viaHTTP) },
	}
	if f.namespace() == "default" {
		readers["a Kafka consumer"] = func(n uint32) []record { return r.read(f, n, viaKafka) }
	}
	for number := range uint32(len(f.shards)) {
		before := r.readUnpurged(f, number)
		for _, reader := range sortedKeys(readers) {
			r.entry++
			got := readers[reader](number)
			// The feed may be catching up, so the reader has all copies from before it and only those from after it.
			after := r.readUnpurged(f, number)
			if len(got) < len(before) || len(got) > len(after) || !slices.Equal(got, after[:len(got)]) {
				fail("%s gets %v from shard %d of the feed %s, want %v", reader, got, number, f.name, after)
			}
		}
	}
	r.checkFeedGroup(f)
	r.checkFeedQueue(f)
}

// readUnpurged returns the records of a feed's shard, and fails for a copy from a purged source.
func (r *run) readUnpurged(f *stream, number uint32) (all []record) {
	for _, x := range r.readWhole(f, number) {
		r.failIfPurged("a single read", f, r.copyOf(x))
		all = append(all, recordOf(x))
	}
	return all
}

// checkFeedGroup reads a feed as the only member of a new group, which it deletes again.
func (r *run) checkFeedGroup(f *stream) {
	client, name := r.dialSDK(""), r.unique("readers-")
	defer func() { _ = client.Close() }()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	var got []sdk.Record
	for x, err := range client.Group(f.name, name).Records(ctx) {
		if err != nil && ctx.Err() != nil {
			break
		}
		must(err)
		got = append(got, x.Record)
	}
	var visible [][]record
	for number := range uint32(len(f.shards)) {
		visible = append(visible, r.readUnpurged(f, number))
	}
	for _, x := range got {
		if !slices.Contains(visible[x.Shard], record{x.Offset, string(x.Key), string(x.Value)}) {
			fail("a group gets the hidden record %d of shard %d of the feed %s", x.Offset, x.Shard, f.name)
		}
	}
	once[v1.DeleteGroupResponse](r, &v1.DeleteGroupRequest{Group: f.namespace() + "/" + name, Streams: []string{f.name}}, v1.Reason_REASON_NOT_FOUND)
}

// checkFeedQueue takes the jobs of a new queue on a feed, which it deletes again.
func (r *run) checkFeedQueue(f *stream) {
	name := r.unique("workers-")
	call[v1.ConfigureQueueResponse](r, &v1.ConfigureQueueRequest{Stream: f.name, Group: name, Settings: &v1.QueueSettings{Lease: durationpb.New(time.Hour)}})
	for more := true; more; {
		deliveries := call[v1.ReceiveResponse](r, &v1.ReceiveRequest{Stream: f.name, Group: name, MaxRecords: 100}).GetDeliveries()
		for _, d := range deliveries {
			r.failIfPurged("a worker", f, r.copyOf(d.GetRecord()))
		}
		more = len(deliveries) > 0
	}
	r.dropQueue(f, name)
}

// awaitErasure waits until no object in the bucket has any of some values.
func (r *run) awaitErasure(values []string) {
	r.say("wait until the bucket has none of %q", values)
	own, _ := r.target.buckets()
	within(23*time.Hour, func() {
		objects, err := nodetest.Objects(context.Background(), own)
		must(err)
		for key, data := range objects {
			for _, found := range valuePattern.FindAll(data, -1) {
				if slices.Contains(values, string(found)) {
					notYet("the object %s still has the purged value %s", key, found)
				}
			}
		}
	})
}

func TestPurgedSourceLeavesItsFeedAndTheBucket(t *testing.T) {
	mustPass(t, directed(func(r *run) {
		r.ensureNamespace("default")
		purged, kept, f := r.createIn("default", false), r.createIn("default", false), newStream("default/all", 1)
		f.feed = &v1.Feed{Patterns: []string{"*"}}
		r.writeJobs(kept, 0, 1, "", 0) // It precedes the feed.
		r.addFeed(f)
		var values []string
		for range 3 {
			values = append(values, r.writeJobs(purged, 0, 2, "", 0).values...)
			r.writeJobs(kept, 0, 1, "", 0)
		}
		r.checkFeed(f)
		id := r.uncheckedSnapshot(false)
		r.purge(purged.name)
		r.checkFeedReaders(f)

		r.undeleteFrom(id, r.snapshots[id].streams[f.name])
		r.checkFeedReaders(r.streams[f.name])
		r.dropAllSnapshots()
		r.awaitErasure(values)
		r.checkFeedReaders(r.streams[f.name])
		r.checkAll()
	}))
}

func TestPurgedSourceStaysHiddenInARestoredFeed(t *testing.T) {
	mustPass(t, directed(func(r *run) {
		s, f := r.pushedFeed(push{}, 2*time.Second)
		r.writeJobs(s, 0, 2, "", 0)
		r.checkFeed(f)
		id := r.uncheckedSnapshot(false)
		r.purge(s.name)
		r.restoreTo(id)
		r.checkFeedReaders(r.streams[f.name])
	}))
}

func TestPurgesAndRetentionInAFeedWithAPush(t *testing.T) {
	mustPass(t, directed(func(r *run) {
		_, f := r.pushedFeed(push{}, 2*time.Second)
		for range 4 {
			r.writeJobs(r.createIn("default", false), 0, 2, "", 0)
			r.purgeUnderReaders(r.streams[f.name])
		}
		r.setNamespace("default", namespace{defaults: settings{retentionAge: time.Minute}})
		for _, s := range r.list("default/") {
			r.awaitRetention(s)
		}
		r.expireCopies("default", time.Minute)
		r.setNamespace("default", namespace{})
		for _, s := range slices.DeleteFunc(r.list("default/"), isFeed) {
			for number := range uint32(len(s.shards)) {
				s.trim(number, r.ends(s, number).GetStartOffset())
			}
		}
		r.checkAll()
	}))
}
