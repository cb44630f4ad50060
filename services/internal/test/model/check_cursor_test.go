package model

import (
	"maps"
	"slices"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// shardKey names a shard of one incarnation in all clusters of a history.
type shardKey struct {
	fate   *fate
	number uint32
}

// A branch is what readers have seen of one lineage of a shard. They may keep a cursor at any of its offsets.
type branch struct {
	records []string
	valid   int // Cursors up to this offset must be accepted, because nothing has discarded their records since.
}

// agreement returns the first offset at which two histories of a shard are known to differ, or the end of the shorter
// one. An empty value matches any other, because a restore aborts open transactions without moving the cut.
func agreement(a, b []string) (next int) {
	for next < min(len(a), len(b)) && (a[next] == b[next] || a[next] == "" || b[next] == "") {
		next++
	}
	return next
}

// keepCursors notes the lineages of a stream's shards, and checks the earlier ones.
func (r *run) keepCursors(s *stream) {
	for number := range uint32(len(s.shards)) {
		r.checkEnds(s, number)
	}
}

// checkLineage checks that a shard has only grown within its lineage. If anything has changed, it tries the
// cursors of the other lineages, including those of clusters in other buckets.
func (r *run) checkLineage(s *stream, number uint32, lineage uint64) {
	key, sh := shardKey{s.fate, number}, s.shards[number]
	if r.branches[key] == nil {
		r.branches[key] = map[uint64]*branch{}
	}
	branches := r.branches[key]
	if seen := branches[lineage]; seen != nil {
		if agreement(seen.records, sh.records) < len(seen.records) {
			fail("lineage %d of shard %d of %s has the records %q, but had %q", lineage, number, s.name, sh.records, seen.records)
		}
		if len(seen.records) == len(sh.records) {
			return
		}
	}
	for _, other := range slices.Sorted(maps.Keys(branches)) {
		r.checkCursors(s, number, other, branches[other])
	}
	branches[lineage] = &branch{records: slices.Clone(sh.records)}
	if !r.aside {
		branches[lineage].valid = len(sh.records)
	}
}

// validIn returns the last valid cursor that follows a committed record of a history. Values are unique, so the
// records before that one are the same too.
func (b *branch) validIn(records []string) int {
	next := min(b.valid, len(records))
	for next > 0 && (records[next-1] == "" || records[next-1] != b.records[next-1]) {
		next--
	}
	return next
}

// limitCursors notes which cursors a restore has cut off. They need not become valid again if their records return.
func (r *run) limitCursors() {
	records := map[shardKey][]string{}
	for _, s := range r.streams {
		for number, sh := range s.shards {
			records[shardKey{s.fate, uint32(number)}] = sh.records
		}
	}
	for key, branches := range r.branches {
		for _, b := range branches {
			b.valid = b.validIn(records[key])
		}
	}
}

// checkCursors checks that a reader cannot continue behind a record that the shard no longer has, and can behind the others.
func (r *run) checkCursors(s *stream, number uint32, lineage uint64, seen *branch) {
	read := func(offset int, want v1.Reason) {
		expect[v1.ReadResponse](r, &v1.ReadRequest{
			Stream: s.name, Incarnation: &s.incarnation, Shard: number, Lineage: &lineage,
			Start: &v1.ReadRequest_Offset{Offset: uint64(offset)}, AllowGaps: true, Clamp: true,
		}, want)
	}
	sh := s.shards[number]
	if next := seen.validIn(sh.records); uint64(next) > sh.start {
		read(next, accepted)
	}
	if next := agreement(seen.records, sh.records); next < len(seen.records) {
		read(next+1, v1.Reason_REASON_REWOUND)
		r.called[refusedCursor] = true
	}
}
