package model

import (
	"errors"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/varve-io/varve/sdk/batch"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// unattended bounds the wait for copies and pushes, which no client asks for.
const unattended = 2 * patience

// origin is a shard of a source.
type origin struct {
	name               string
	incarnation, shard uint64
}

// sourceOffset is the position of a record in a source.
type sourceOffset struct {
	origin
	offset uint64
}

// feedCopy is a record of a feed. Its offset and its key are those of the original.
type feedCopy struct {
	origin
	record
	inFeed             uint64 // Its own offset.
	lineage            uint64
	kind, written      string
	omitted, recovered bool
	due, appended      time.Time
	era                int
}

func (c feedCopy) position() sourceOffset { return sourceOffset{c.origin, c.Offset} }

func (c feedCopy) has(value string) bool { return c.Value == value || c.omitted }

// checkFeed makes no call on a source, because that would wake it. During a fault, copies may be late.
func (r *run) checkFeed(f *stream) {
	within(unattended, func() {
		copies := r.readCopies(f)
		for _, s := range r.list("") {
			for number := range s.shards {
				r.checkCopies(f, s, number, copies[origin{s.name, s.incarnation, uint64(number)}])
			}
		}
	})
}

// readCopies checks what holds for all copies, including those of deleted sources and discarded records.
func (r *run) readCopies(f *stream) map[origin][]feedCopy {
	type sequence struct {
		origin
		lineage uint64
		era     int
	}
	copies, last := map[origin][]feedCopy{}, map[sequence]feedCopy{}
	for number := range uint32(len(f.shards)) {
		for _, x := range r.readWhole(f, number) {
			c := r.copyOf(x)
			if !f.everCopied(c.name) || batch.ShardOf(x.GetKey(), len(f.shards)) != number || c.omitted != f.feed.GetOmitValues() || c.omitted && c.Value != "" {
				fail("shard %d of the feed %s with {%v} has the record {%v}", number, f.name, f.feed, x)
			}
			if c.era == len(r.rewinds) && !r.mayCopy(f, c) {
				fail("the feed %s has the copy %+v from a time when its source did not match; its changes are %+v", f.name, c, f.changes)
			}
			if _, purged := r.purgedAt(c.origin); purged && r.fault == nil { // A broker that was cut off catches up.
				notYet("the feed %s shows the copy %+v from a purged source", f.name, c)
			}
			in := sequence{c.origin, c.lineage, c.era}
			if earlier, ok := last[in]; ok && earlier.Offset >= c.Offset {
				fail("the feed %s repeats or reorders copies: it has %+v after %+v", f.name, c, earlier)
			}
			last[in] = c
			copies[c.origin] = append(copies[c.origin], c)
		}
	}
	return copies
}

// mayCopy reports whether a source may have matched when a record was appended.
func (r *run) mayCopy(f *stream, c feedCopy) bool {
	answered := r.writeOf(c.Value).answered
	if answered.IsZero() {
		return true
	}
	for _, change := range f.changes {
		if change.serial < serialOf(c.Value) {
			continue
		}
		if f.matches(change.former, c.name) {
			return true
		}
		if !answered.After(change.began) {
			return false
		}
	}
	return f.copies(c.name)
}

func (r *run) copyOf(x *v1.Record) feedCopy {
	headers := url.Values{}
	for _, h := range x.GetHeaders() {
		headers.Add(h.GetKey(), string(h.GetValue()))
	}
	c, err := parseCopy(recordOf(x), headers)
	must(err)
	c.appended = x.GetAppendTime().AsTime()
	c.era = r.eraAt(c.appended)
	return c
}

// parseCopy fails if a record lacks the headers of a copy.
func parseCopy(x record, headers url.Values) (_ feedCopy, err error) {
	const prefix = "varve-source-"
	number := func(name string) uint64 {
		n, invalid := strconv.ParseUint(headers.Get(prefix+name), 10, 64)
		err = errors.Join(err, invalid)
		return n
	}
	c := feedCopy{
		origin: origin{x.Key, number("incarnation"), number("shard")},
		record: record{number("offset"), headers.Get(prefix + "key"), x.Value},
		inFeed: x.Offset, lineage: number("lineage"), kind: headers.Get(kindHeader), written: headers.Get(prefix + "written"),
		omitted: headers.Has(prefix + "omitted"), recovered: headers.Has(prefix + "recovered"),
	}
	c.due, _ = time.Parse(time.RFC3339Nano, headers.Get(batch.DeliverAtHeader)) // Most copies have none.
	return c, err
}

// checkCopies compares a shard of any stream with the copies that a feed has of it.
func (r *run) checkCopies(f, s *stream, number int, copies []feedCopy) {
	sh, byOffset := s.shards[number], map[uint64][]feedCopy{}
	for _, c := range copies {
		current := isLog(s) && c.era == len(r.rewinds)
		if isFeed(s) || current && !r.mayHave(sh, c.record, c.omitted) {
			fail("the feed %s has the copy %+v, but the committed records are %q", f.name, c, sh.records)
		}
		if current && c.Offset < sh.tail() && sh.records[c.Offset] != "" {
			r.checkHeaders(s, c, sh.records[c.Offset])
		}
		byOffset[c.Offset] = append(byOffset[c.Offset], c)
	}
	if r.fault != nil {
		return
	}
	await := func(value string, candidates []feedCopy) {
		if f.owes(s, value) && !slices.ContainsFunc(candidates, func(c feedCopy) bool { return c.has(value) }) {
			notYet("the feed %s lacks %s of shard %d of %s; its last copies are %+v", f.name, value, number, s.name, copies[max(len(copies), 10)-10:])
		}
	}
	for i, value := range sh.live() {
		await(value, byOffset[sh.start+uint64(i)])
	}
	for key, value := range s.keys {
		if int(batch.ShardOf([]byte(key), len(s.shards))) == number {
			await(value, slices.DeleteFunc(slices.Clone(copies), func(c feedCopy) bool { return c.Key != key }))
		}
	}
}

// checkHeaders checks the headers of a value's copy by which queues decide.
func (r *run) checkHeaders(s *stream, c feedCopy, value string) {
	w := r.writeOf(value)
	if want := s.recovered && serialOf(value) <= s.since; serialOf(value) > s.adopted && c.recovered != want {
		fail("the copy %+v is marked as recovered: %t, want %t", c, c.recovered, want)
	}
	if !c.omitted && c.kind != w.kind {
		fail("the copy %+v has the wrong kind, want %q", c, w.kind)
	}
	if due := w.sent.Add(w.delay); w.delay > 0 && due.Sub(c.due) >= time.Microsecond {
		fail("the copy %+v is due before its original, at %v", c, due)
	}
}

// mayHave reports whether a shard can have committed a record. The model lacks the values that a burst has trimmed.
func (r *run) mayHave(sh *shard, x record, anyValue bool) bool {
	if x.Offset >= sh.tail() || sh.records[x.Offset] == "" {
		return x.Offset < sh.start
	}
	want := sh.records[x.Offset]
	return (anyValue || x.Value == want) && x.Key == string(r.writeOf(want).key)
}

func (r *run) describeFeed(f *stream) *v1.DescribeFeedResponse {
	return call[v1.DescribeFeedResponse](r, &v1.DescribeFeedRequest{Stream: f.name})
}

func (r *run) awaitLag(f *stream, fits func(*v1.FeedLag) bool) {
	within(patience, func() {
		if lag := r.describeFeed(f).GetLag(); !fits(lag) {
			notYet("the stalled feed %s shows the lag {%v}", f.name, lag)
		}
	})
}

// checkMissed waits until a feed has accounted for all records of its sources. Refused copies may make the counts too high.
func (r *run) checkMissed(f *stream, records uint64, overtaken bool) {
	within(unattended, func() {
		d := r.describeFeed(f)
		missed, copied := d.GetMissed().GetDeleted()+d.GetMissed().GetRemoved(), r.ends(f, 0).GetTail()
		if missed > 0 && !overtaken {
			fail("the feed %s has missed {%v}, but its source has all records", f.name, d.GetMissed())
		}
		if copied+missed < records || d.GetLag().GetRecords() > 0 {
			notYet("the feed %s accounts for too few of %d records: %d copied, %d missed, lag {%v}", f.name, records, copied, missed, d.GetLag())
		}
	})
}

// beginEra notes a restore, an undelete or an abandon. Earlier copies may be repeated, or be of discarded records.
func (r *run) beginEra() { r.rewinds = append(slices.Clip(r.rewinds), time.Now()) }

func (r *run) eraAt(t time.Time) int {
	era, _ := slices.BinarySearchFunc(r.rewinds, t, time.Time.Compare)
	return era
}
