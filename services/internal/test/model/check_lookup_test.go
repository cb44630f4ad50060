package model

import (
	"slices"
	"time"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// checkLookups checks that reads which begin or end at an offset or a time agree with a read of all records.
func (r *run) checkLookups(s *stream, number uint32, all []record) {
	read := func(request *v1.ReadRequest) *v1.ReadResponse {
		request.Stream, request.Incarnation, request.Shard, request.AllowGaps = s.name, &s.incarnation, number, true
		return call[v1.ReadResponse](r, request)
	}
	var full []*v1.Record
	for len(full) < len(all) {
		rest, limit := all[len(full):], r.between(1, uint64(len(all)))
		page := read(&v1.ReadRequest{Start: &v1.ReadRequest_Offset{Offset: rest[0].Offset}, MaxRecords: &limit})
		if got := recordsOf(page); !beginsWith(rest, got) || uint64(len(got)) > limit {
			fail("a read of up to %d records of %s gets %v, want the first of %v", limit, s.name, got, rest)
		}
		full = append(full, page.GetRecords()...)
	}
	if !slices.IsSortedFunc(full, func(a, b *v1.Record) int { return a.GetAppendTime().AsTime().Compare(b.GetAppendTime().AsTime()) }) {
		fail("the append times of %s go back: %v", s.name, full)
	}
	chosen := oneOf(r, full...)
	at := chosen.GetAppendTime()
	i := slices.IndexFunc(full, func(x *v1.Record) bool { return x.GetAppendTime().AsTime().Equal(at.AsTime()) })
	if got := recordsOf(read(&v1.ReadRequest{Start: &v1.ReadRequest_Time{Time: at}})); !beginsWith(all[i:], got) {
		fail("a read of %s from a time gets %v, want the first of %v", s.name, got, all[i:])
	}
	from := max(0, i-1)
	if got := recordsOf(read(&v1.ReadRequest{Start: &v1.ReadRequest_Offset{Offset: all[from].Offset}, Until: at})); !slices.Equal(got, all[from:i]) {
		fail("a read of %s until a time gets %v, want %v", s.name, got, all[from:i])
	}
	if !isTopic(s) || time.Since(r.deletedAt[s.name]) < staleReads {
		return
	}
	rest := all[slices.Index(full, chosen):]
	if got := r.fetchRange(s, number, int64(rest[0].Offset), int64(rest[0].Offset)+1); !beginsWith(rest, got) {
		fail("a fetch from %s gets %v, want the first of %v", s.name, got, rest)
	}
	if !s.restamped && s.aborted() == 0 { // As in Kafka, a look-up may find an aborted record.
		created := chosen.GetCreateTime().AsTime()
		want := all[slices.IndexFunc(full, func(x *v1.Record) bool { return !x.GetCreateTime().AsTime().Before(created) })].Offset
		if got := r.listOffset(s, number, created.UnixMilli()); got != int64(want) {
			fail("partition %d of %s has the timestamp %d at offset %d, want %d", number, s.name, created.UnixMilli(), got, want)
		}
	}
}

// beginsWith reports whether part is a beginning of all, and not empty.
func beginsWith(all, part []record) bool {
	return len(part) > 0 && len(part) <= len(all) && slices.Equal(all[:len(part)], part)
}
