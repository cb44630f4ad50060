package model

import (
	"slices"

	"github.com/varve-io/varve/sdk/batch"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// produceAndFetch sends records with keys twice, and reads exactly those from a cursor at the former end.
func (r *run) produceAndFetch() {
	s := r.pick(isUnfenced)
	if s == nil {
		return
	}
	values := []string{r.unique(marker), r.unique(marker), r.unique(marker)}
	r.say("produce to %s twice, and fetch: %v", s.name, values)
	end := call[v1.FetchResponse](r, &v1.FetchRequest{Stream: s.name, Start: &v1.FetchRequest_BeforeTail{}}).GetCursor()
	request := &v1.ProduceRequest{Stream: s.name}
	request.Producer = call[v1.ProduceResponse](r, request).GetProducer()
	for _, value := range values {
		w := &write{via: viaConnect, key: []byte(value), values: []string{value}, shard: batch.ShardOf([]byte(value), len(s.shards))}
		request.Records = append(request.Records, &v1.Record{Key: w.key, Value: []byte(value)})
		s.append(w.shard, value)
		r.writes[value] = w
	}
	for range 2 {
		call[v1.ProduceResponse](r, request)
	}
	var got []string
	for page := (&v1.FetchResponse{Cursor: end}); !page.GetCaughtUp(); {
		page = call[v1.FetchResponse](r, &v1.FetchRequest{Stream: s.name, Start: &v1.FetchRequest_Cursor{Cursor: page.GetCursor()}})
		for _, shard := range page.GetPages() {
			for _, record := range shard.GetRecords() {
				got = append(got, string(record.GetValue()))
			}
		}
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(values))) {
		fail("fetched %v, want %v", got, values)
	}
}
