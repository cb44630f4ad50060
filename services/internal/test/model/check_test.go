package model

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/sdk"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func (r *run) checkAll() {
	r.say("check everything")
	r.compare()
	r.checkPurges()
	r.checkReceivers()
}

// compare checks that the cluster holds exactly what the model does.
func (r *run) compare() {
	got := map[string]namespace{}
	for _, n := range call[v1.ListNamespacesResponse](r, &v1.ListNamespacesRequest{}).GetNamespaces() {
		got[n.GetName()] = namespace{n.GetSettings().GetCreateOnAppend(), settingsOf(n.GetSettings().GetStreams()), n.GetSettings().GetDefaultTtl().AsDuration()}
	}
	if !maps.Equal(got, r.namespaces) {
		fail("the namespaces are %+v, want %+v", got, r.namespaces)
	}
	for _, s := range r.list("") { // The other checks wake the sources.
		if isFeed(s) {
			r.checkStream(s)
		}
	}
	for _, name := range sortedKeys(r.namespaces) {
		r.checkStreamList(name)
		for _, s := range slices.DeleteFunc(r.list(name+"/"), isFeed) {
			r.checkStream(s)
		}
		if r.fault == nil {
			within(patience, func() { r.checkQuota(name) })
		}
	}
}

func (r *run) checkStreamList(namespace string) {
	var got, want []string
	for _, s := range call[v1.ListStreamsResponse](r, &v1.ListStreamsRequest{Namespace: namespace}).GetStreams() {
		got = append(got, s.GetName())
	}
	for _, s := range r.list(namespace + "/") {
		want = append(want, s.name)
	}
	if !slices.Equal(got, want) {
		fail("the streams of %s are %v, want %v", namespace, got, want)
	}
	if got := r.streamsInFolder(namespace + "/"); !slices.Equal(got, want) {
		fail("the folders of %s have the streams %v, want %v", namespace, got, want)
	}
	r.checkQueueList(namespace)
}

// checkQuota compares stored bytes with bounds, since they include headers and partly trimmed objects.
func (r *run) checkQuota(namespace string) {
	streams := r.list(namespace + "/")
	var least uint64
	for _, s := range streams {
		values := slices.Collect(maps.Values(s.keys))
		for _, sh := range s.shards {
			values = append(values, sh.live()...)
		}
		for _, value := range values {
			least += uint64(len(value))
		}
	}
	most := uint64(len(streams)) * uint64(r.serial.Load()) << 10
	got := call[v1.GetQuotaResponse](r, &v1.GetQuotaRequest{Namespace: namespace})
	if got.GetQuota().GetStreams() != r.quotas[namespace] || got.GetStreams() != uint64(len(streams)) {
		fail("%s uses %d of %d streams, want %d of %d",
			namespace, got.GetStreams(), got.GetQuota().GetStreams(), len(streams), r.quotas[namespace])
	}
	if got.GetShards() != r.shardsIn(namespace) {
		fail("%s uses %d shards, want %d", namespace, got.GetShards(), r.shardsIn(namespace))
	}
	if bytes := got.GetStoredBytes(); bytes < least || bytes > most || got.GetUnmeasuredShards() > 0 {
		notYet("%s stores %d bytes with %d unmeasured shards, want %d to %d", namespace, bytes, got.GetUnmeasuredShards(), least, most)
	}
}

func (r *run) checkStream(s *stream) {
	r.entry++ // Ask another broker than the one that made the last change.
	if hasPush(s) {
		r.checkPush(s)
	}
	if isFeed(s) {
		r.checkFeed(s)
		return
	}
	r.checkSettings(s)
	if s.table {
		r.checkKeys(s)
		return
	}
	for number := range uint32(len(s.shards)) {
		r.checkRecords(s, number)
		r.checkEnds(s, number)
		r.checkFence(s, number)
	}
	names := slices.Concat(groupNames(s), sortedKeys(s.queues))
	for _, sh := range s.shards {
		names = append(names, sortedKeys(sh.positions)...)
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if s.queues[name] != nil {
			r.checkQueue(s, name)
		} else {
			r.checkGroup(s, name)
		}
	}
}

func (r *run) checkSettings(s *stream) {
	described := r.describe(s)
	if described.GetIncarnation() != s.incarnation {
		fail("%s has the incarnation %d, want %d", s.name, described.GetIncarnation(), s.incarnation)
	}
	got := newStream(s.name, int(described.GetShards()))
	got.settings, got.table = settingsOf(described.GetSettings()), described.GetSettings().GetCompact()
	got.ttl = described.GetTtl().AsDuration()
	if got.String() != s.String() {
		fail("the stream is described as %v, want %v", got, s)
	}
	want, defaults := s.settings, r.namespaces[s.namespace()].defaults
	want.maxRecordBytes = cmp.Or(want.maxRecordBytes, defaults.maxRecordBytes, 1<<20)
	if !s.table {
		want.retentionAge, want.retentionRecords = cmp.Or(want.retentionAge, defaults.retentionAge), cmp.Or(want.retentionRecords, defaults.retentionRecords)
	}
	if got := settingsOf(described.GetEffective()); got != want {
		fail("%s has the effective settings %v, want %v", s.name, got, want)
	}
}

func (r *run) ends(s *stream, number uint32) *v1.CheckTailResponse {
	return call[v1.CheckTailResponse](r, &v1.CheckTailRequest{Stream: s.name, Shard: number})
}

func (r *run) checkEnds(s *stream, number uint32) {
	got, sh := r.ends(s, number), s.shards[number]
	if got.GetStartOffset() != sh.start || got.GetTail() != sh.tail() || got.GetClosed() != s.closed {
		fail("shard %d of %s has start %d, tail %d, closed %t, want %d, %d, %t",
			number, s.name, got.GetStartOffset(), got.GetTail(), got.GetClosed(), sh.start, sh.tail(), s.closed)
	}
	r.checkLineage(s, number, got.GetLineage())
}

// checkFence sends appends that their expected offset must stop, unless the fence does.
func (r *run) checkFence(s *stream, number uint32) {
	sh := s.shards[number]
	if sh.fence == "" || s.closed {
		return
	}
	for token, fenced := range map[*string]bool{&sh.fence: false, new("another"): true, nil: sh.strict} {
		want := v1.Reason_REASON_CONDITION_FAILED
		if fenced {
			want = v1.Reason_REASON_FENCE_TOKEN
		}
		expect[v1.AppendResponse](r, &v1.AppendRequest{
			Stream: s.name, Shard: &number, Records: []*v1.Record{{}}, FenceToken: token, ExpectedOffset: new(sh.tail() + 1),
		}, want)
	}
}

func (r *run) checkRecords(s *stream, number uint32) {
	sh, via := s.shards[number], r.via(s.name, viaKafka, viaHTTP)
	var want []record
	for i, value := range sh.live() {
		if value != "" {
			want = append(want, record{Offset: sh.start + uint64(i), Key: string(r.writeOf(value).key), Value: value})
		}
	}
	began, got := time.Now(), r.read(s, number, via)
	// A broker serves its archive without a leader that stalls, and may then not know of a trim.
	for r.realTime && len(got) > 0 && got[0].Offset < sh.start && time.Since(began) < patience {
		time.Sleep(time.Second)
		got = r.read(s, number, via)
	}
	if !slices.Equal(got, want) {
		fail("shard %d of %s has the records %v (%s), want %v", number, s.name, got, via, want)
	}
	if len(want) > 0 && !r.realTime && r.oneIn(8) {
		r.checkParts(s, number, want)
	}
	if len(want) > 0 && !r.realTime && r.oneIn(3) {
		r.checkLookups(s, number, want)
	}
}

// checkParts reads a shard's records up to one of them, and then some and all from there.
func (r *run) checkParts(s *stream, number uint32, all []record) {
	i := r.between(0, uint64(len(all)-1))
	if got := r.readInZone(s, number, "", sdk.FromStart(), sdk.UntilOffset(all[i].Offset+1)); !slices.Equal(got, all[:i+1]) {
		fail("shard %d of %s begins with the records %v, want %v", number, s.name, got, all[:i+1])
	}
	limit := r.between(1, uint64(len(all))-i)
	if got := r.readInZone(s, number, "", sdk.FromOffset(all[i].Offset), sdk.Limit(limit)); !slices.Equal(got, all[i:i+limit]) {
		fail("a read of %d records from shard %d of %s gets %v, want %v", limit, number, s.name, got, all[i:i+limit])
	}
	// A read that opens late, or of a shard that was compacted, may return more.
	want := all[i:]
	if got := r.readInZone(s, number, "", sdk.FromLast(uint64(len(want)))); len(got) < len(want) || !slices.Equal(got, all[max(len(all)-len(got), 0):]) {
		fail("the last records of shard %d of %s are %v, want %v", number, s.name, got, want)
	}
}

func (r *run) checkGroup(s *stream, group string) {
	var shards []*v1.ShardProgress
	within(patience, func() { // A broker may not have heard of new shards yet.
		shards = call[v1.GetProgressResponse](r, &v1.GetProgressRequest{Group: s.namespace() + "/" + group, Stream: s.name}).GetShards()
		if len(shards) != len(s.shards) {
			notYet("group %s has %d shards of %s, want %d", group, len(shards), s.name, len(s.shards))
		}
	})
	for number, got := range shards {
		sh := s.shards[number]
		offset, committed := sh.positions[group]
		lag := sh.visible() - min(sh.visible(), max(offset, sh.start))
		if (got.Offset != nil) != committed || got.GetOffset() != offset || got.GetLag() != lag || got.GetQueue() {
			fail("group %s is at {%v}, want committed %t, offset %d, lag %d", group, got, committed, offset, lag)
		}
	}
	if s.hasGroup(group) && r.via(s.name, viaKafka) == viaKafka {
		r.checkOffsets(s, group)
	}
}

// checkOffsets asks for a group's positions as a Kafka consumer does.
func (r *run) checkOffsets(s *stream, group string) {
	time.Sleep(time.Until(r.deletedAt[s.name].Add(staleReads)))
	number, sh := r.pickShard(s)
	want := int64(-1)
	if offset, ok := sh.positions[group]; ok {
		want = int64(offset)
	}
	if got := r.fetchOffset(s, group, number, false); got.Offset != want {
		fail("group %s has the offset %d in partition %d of %s, want %d", group, got.Offset, number, s.name, want)
	}
}

func (r *run) checkQueue(s *stream, name string) {
	q := s.queues[name]
	got := call[v1.DescribeQueueResponse](r, &v1.DescribeQueueRequest{Stream: s.name, Group: name})
	backlog := got.GetRedriven().GetBacklog()
	for _, sh := range got.GetShards() {
		backlog += sh.GetBacklog()
	}
	attempts := got.GetSettings().GetMaxAttempts()
	r.checkScheduled(q, got)
	// Aborted records count toward the lag until the queue has passed them.
	fits := func(count uint64) bool {
		return count >= uint64(len(q.certain())) && count <= uint64(len(q.jobs))+s.aborted()
	}
	if !fits(backlog) || got.GetDeadLetters() != uint64(len(q.dead)) || attempts != q.maxAttempts {
		fail("queue %s of %s has %d jobs, %d dead letters and %d attempts, want %d, %d and %d: {%v}",
			name, s.name, backlog, got.GetDeadLetters(), attempts, len(q.jobs), len(q.dead), q.maxAttempts, got)
	}
	if settings := got.GetSettings(); settings.GetOrdered() != q.ordered || settings.GetPaused() != q.paused {
		fail("queue %s of %s has the settings {%v}, want ordered: %t, paused: %t", name, s.name, settings, q.ordered, q.paused)
	}
	// The lag does not read the backlog, so it follows a trim among delayed jobs only once the queue has counted them.
	for began := time.Now(); ; time.Sleep(time.Second) {
		var lag uint64
		progress := call[v1.GetProgressResponse](r, &v1.GetProgressRequest{Group: s.namespace() + "/" + name, Stream: s.name})
		for _, sh := range progress.GetShards() {
			lag += sh.GetLag()
		}
		if fits(lag) {
			break
		}
		if time.Since(began) > 10*time.Second {
			fail("queue %s of %s has a lag of %d and a backlog of %d, want %d jobs and at most %d aborted records: {%v} {%v}",
				name, s.name, lag, backlog, len(q.jobs), s.aborted(), progress, got)
		}
	}
	r.checkDeadLetters(s, name)
}

func (r *run) checkDeadLetters(s *stream, name string) []*v1.DeadLetter {
	letters, want := r.deadLetters(s, name), slices.Sorted(slices.Values(s.queues[name].dead))
	if got := letterValues(letters); !slices.Equal(got, want) {
		fail("queue %s of %s has the dead letters %v, want %v", name, s.name, got, want)
	}
	return letters
}

func (r *run) deadLetters(s *stream, name string) (all []*v1.DeadLetter) {
	request := &v1.ListDeadLettersRequest{Stream: s.name, Group: name, MaxLetters: oneOf[uint32](r, 0, 0, 2)}
	for {
		page := call[v1.ListDeadLettersResponse](r, request)
		all = append(all, page.GetLetters()...)
		if page.NextId == nil {
			return all
		}
		request.FromId = page.GetNextId()
	}
}

func letterValues(letters []*v1.DeadLetter) (values []string) {
	for _, letter := range letters {
		values = append(values, string(letter.GetRecord().GetValue()))
	}
	slices.Sort(values)
	return values
}

func (r *run) listKeys(s *stream, prefix string) map[string]string {
	keys, last := map[string]string{}, ""
	request := &v1.ListKeysRequest{Table: s.name, Prefix: []byte(prefix), PageSize: oneOf[uint32](r, 0, 1, 2)}
	for {
		page := call[v1.ListKeysResponse](r, request)
		for _, entry := range page.GetEntries() {
			key := string(entry.GetKey())
			if key <= last {
				fail("table %s lists %s after %s", s.name, key, last)
			}
			keys[key], last = string(entry.GetValue()), key
		}
		request.PageToken = page.GetNextPageToken()
		if request.PageToken == "" {
			return keys
		}
	}
}

// checkKeys compares the table's list, and then the state that a reader of its stream arrives at.
func (r *run) checkKeys(s *stream) {
	r.awaitKeyExpiry(s)
	prefix := oneOf(r, "k", "k2", "n")
	want := maps.Clone(s.keys)
	maps.DeleteFunc(want, func(key, _ string) bool { return !strings.HasPrefix(key, prefix) })
	if got := r.listKeys(s, prefix); !maps.Equal(got, want) {
		fail("table %s has the keys %v with the prefix %s, want %v", s.name, got, prefix, want)
	}
	got := r.listKeys(s, "")
	if !maps.Equal(got, s.keys) {
		fail("table %s has the keys %v, want %v", s.name, got, s.keys)
	}
	clear(got)
	via := r.via(s.name, viaKafka, viaHTTP)
	for number := range uint32(len(s.shards)) {
		for _, x := range r.read(s, number, via) {
			got[x.Key] = x.Value
		}
	}
	maps.DeleteFunc(got, func(key, value string) bool { return value == "" || s.closed && slices.Contains(s.hidden, key) })
	if !maps.Equal(got, s.keys) {
		fail("the records of table %s amount to %v (%s), want %v", s.name, got, via, s.keys)
	}
}
