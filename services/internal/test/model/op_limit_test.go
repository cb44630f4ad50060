package model

import (
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// The operations of this file check that a limit works, and works no earlier than it should.

// onScratch lets do work on a new stream of one shard that the model does not hold. It needs simulated time and quick jobs.
func (r *run) onScratch(what string, settings *v1.StreamSettings, do func(*stream)) {
	if r.realTime || !r.quickJobs {
		return
	}
	r.heal()
	s := r.createScratch(what, &v1.CreateStreamRequest{Settings: settings})
	do(s)
	r.dropScratch(s)
}

// retainBytes fills several blocks and pages, and then sets a limit on bytes.
func (r *run) retainBytes() {
	const size, limit, count = 300 << 10, 1 << 20, 7
	r.onScratch("exceed its retention by size", nil, func(s *stream) {
		for range count {
			w := r.newWrite(0, viaConnect, 1)
			w.values[0], w.archive = w.values[0]+strings.Repeat(".", size), true
			r.send(s, w)
			s.append(0, w.values...)
		}
		call[v1.UpdateStreamResponse](r, &v1.UpdateStreamRequest{Stream: s.name, Settings: &v1.StreamSettings{RetentionBytes: new(uint64(limit))}})
		call[v1.CloseStreamResponse](r, &v1.CloseStreamRequest{Stream: s.name})
		s.closed = true
		r.disturb(s)
		time.Sleep(4 * time.Second)
		got := r.read(s, 0, oneOf(r, viaConnect, viaHTTP))
		if len(got)*size < limit || got[len(got)-1].Offset != count-1 {
			fail("retention has left %d records of %d bytes, want the last %d bytes", len(got), size, limit)
		}
		for _, x := range got {
			if want := s.shards[0].records[x.Offset]; x.Value != want {
				fail("offset %d has %.20q, want %.20q", x.Offset, x.Value, want)
			}
		}
	})
}

// evictProducers fills a shard's table of producers. One that keeps writing, and one with an open transaction, must stay.
func (r *run) evictProducers() {
	const limit = 16
	r.onScratch("replace its producers", &v1.StreamSettings{ProducersMax: new(uint64(limit))}, func(s *stream) {
		t := &transaction{namespace: s.namespace(), id: "evicting", via: viaConnect}
		r.initialize(t)
		open := r.newWrite(0, viaConnect, 1)
		open.transaction = t.producer
		r.apply(s, open)
		evicted := &v1.ProduceRequest{Stream: s.name, Idle: durationpb.New(0)}
		evicted.Producer = call[v1.ProduceResponse](r, evicted).GetProducer()
		time.Sleep(time.Second)
		value := r.unique(marker)
		evicted.Records = []*v1.Record{{Value: []byte(value)}}
		call[v1.ProduceResponse](r, evicted)
		s.append(0, value)
		r.writes[value] = &write{via: viaConnect, values: []string{value}}
		active := r.serial.Add(1)
		for sequence := range int32(4) {
			w := r.newWrite(0, viaConnect, 1)
			w.producer, w.sequence = active, sequence
			r.apply(s, w)
			for range limit / 2 {
				other := r.newWrite(0, viaConnect, 1)
				call[v1.AppendResponse](r, &v1.AppendRequest{Stream: s.name, Batch: other.batch(), Relaxed: true})
				s.append(0, other.values...)
				time.Sleep(time.Millisecond)
			}
			r.repeat(s, w)
		}
		oneOf(r, r.restartAll, r.drainBroker)()
		r.repeat(s, open)
		expect[v1.ProduceResponse](r, evicted, v1.Reason_REASON_UNKNOWN_PRODUCER)
		r.decide(t, true)
		r.checkRecords(s, 0)
	})
}

// keyed is a record of a compacted stream.
type keyed struct {
	record
	sent    time.Time
	aborted bool
}

// compactByKey overwrites and deletes keys, also in transactions that abort, and watches what compaction removes.
func (r *run) compactByKey() {
	lag, keepDeletes := oneOf(r, time.Second, 6*time.Second), oneOf(r, time.Second, 10*time.Second, time.Hour)
	settings := &v1.StreamSettings{Compact: new(true), CompactionLag: durationpb.New(lag), DeleteRetention: durationpb.New(keepDeletes)}
	r.onScratch("compact it", settings, func(s *stream) {
		var log []keyed
		t := &transaction{namespace: s.namespace(), id: "compacted", via: viaConnect}
		r.initialize(t)
		for round := range 8 {
			for range 3 + round {
				key := oneOf(r, "a", "a", "a", "b", "b", "c", "d", "e", r.unique("once-"))
				x := keyed{record: record{Offset: uint64(len(log)), Key: key}, sent: time.Now()}
				w := r.newWrite(0, viaConnect, oneOf(r, 1, 2))
				w.key = []byte(key)
				if r.oneIn(4) {
					w.values[len(w.values)-1] = ""
				}
				if r.oneIn(6) {
					w.transaction, x.aborted = t.producer, !r.oneIn(3)
				}
				r.send(s, w)
				if w.transaction != nil {
					time.Sleep(oneOf(r, 0, 0, 0, 6*time.Second))
					t.producer = r.decide(t, !x.aborted)
				}
				for _, x.Value = range w.values {
					log = append(log, x)
					x.Offset++
				}
			}
			time.Sleep(2 * time.Second)
			if round == 4 {
				r.disturb(s)
			}
			r.checkCompacted(log, r.readPages(s, 0), lag, keepDeletes)
		}
	})
}

func (r *run) checkCompacted(log []keyed, got []record, lag, keepDeletes time.Duration) {
	log = slices.DeleteFunc(slices.Clone(log), func(x keyed) bool { return x.aborted })
	rest, hasValue := got, map[string]bool{}
	for i, x := range log {
		if len(rest) > 0 && rest[0] == x.record {
			rest, hasValue[x.Key] = rest[1:], x.Value != ""
			continue
		}
		r.called[compactedRecords] = true
		replaced := slices.ContainsFunc(log[i+1:], func(later keyed) bool { return later.Key == x.Key })
		age := time.Since(x.sent)
		if age < lag || !replaced && (x.Value != "" || age < keepDeletes || hasValue[x.Key]) {
			fail("compaction has removed %v after %v, with a lag of %v and deletes kept for %v; it has left %v", x.record, age, lag, keepDeletes, got)
		}
	}
	if len(rest) > 0 {
		fail("the compacted stream has the records %v, which were not committed there", rest)
	}
}

// expireLeases lets every lease of a job expire, while the limit on unfinished jobs holds back the next.
func (r *run) expireLeases() {
	const lease, name = 2 * time.Second, "slow"
	r.onScratch("let the leases of a job expire", nil, func(s *stream) {
		timeout := oneOf(r, 0, 2*lease)
		call[v1.ConfigureQueueResponse](r, &v1.ConfigureQueueRequest{Stream: s.name, Group: name, Settings: &v1.QueueSettings{
			Lease: durationpb.New(lease), MaxAttempts: 2, OutageGrace: noGrace, MaxUnfinished: 1, JobTimeout: durationpb.New(timeout),
		}})
		w := r.newWrite(0, viaConnect, 2)
		r.apply(s, w)
		var got []*v1.Delivery
		var asked time.Time
		await := func(earliest time.Time, value string, attempt uint32) string {
			lasts("the lease", earliest, earliest.Add(10*time.Second), func() bool {
				asked, got = time.Now(), call[v1.ReceiveResponse](r, &v1.ReceiveRequest{Stream: s.name, Group: name, MaxRecords: 2}).GetDeliveries()
				return len(got) == 0
			})
			if len(got) > 1 || string(got[0].GetRecord().GetValue()) != value || got[0].GetAttempt() != attempt {
				fail("the queue delivers %v, want attempt %d of %s", got, attempt, value)
			}
			return got[0].GetReceipt()
		}
		r.underOneLeader(s, func() {
			first := await(time.Now(), w.values[0], 1)
			time.Sleep(lease / 2)
			request, end := &v1.ExtendRequest{Stream: s.name, Group: name, Receipts: []string{first}}, time.Now().Add(lease)
			if timeout > 0 {
				request.Lease, end = durationpb.New(time.Hour), asked.Add(timeout)
			}
			call[v1.ExtendResponse](r, request)
			await(end, w.values[0], 2)
			if how := oneOf(r, "ack", "nack", "reject", "release", "abandon"); r.endLease(s, name, how, first, 0) != stale {
				fail("a worker can %s a job that another has leased since", how)
			}
			await(asked.Add(lease), w.values[1], 1)
			if letters := r.deadLetters(s, name); !slices.Equal(letterValues(letters), w.values[:1]) || letters[0].GetAttempts() != 2 {
				fail("the dead letters are %v, want %s after 2 attempts", letters, w.values[0])
			}
		})
	})
}

// underOneLeader runs a check that does not count if the controller moves the leader of the first shard, which prolongs its leases.
func (r *run) underOneLeader(s *stream, check func()) {
	before := r.describeShard(s, 0)
	if f := catch(check); f != nil && r.describeShard(s, 0).GetEpoch() == before.GetEpoch() {
		panic(f)
	}
}

// exceedQuotas reaches the limits on queues, requests or stored bytes.
func (r *run) exceedQuotas() {
	const exhausted = v1.Reason_REASON_RESOURCE_EXHAUSTED
	r.onScratch("exceed a quota", nil, func(s *stream) {
		set := func(quota *v1.Quota) {
			call[v1.SetQuotaResponse](r, &v1.SetQuotaRequest{Namespace: s.namespace(), Quota: quota})
			time.Sleep(settingsDelay)
		}
		const size, count = 2000, 8
		request := &v1.AppendRequest{Stream: s.name, Records: []*v1.Record{{Value: make([]byte, size)}}}
		set(oneOf(r, &v1.Quota{RequestsPerSecond: new(uint64(1))}, &v1.Quota{BytesInPerSecond: new(uint64(size))}))
		began := time.Now()
		for range count {
			call[v1.AppendResponse](r, request)
		}
		if took := time.Since(began); took < time.Second {
			fail("%d appends took %v, with a quota of one a second", count, took)
		}
		set(&v1.Quota{RequestsPerSecond: new(uint64), BytesInPerSecond: new(uint64), Queues: new(uint64(1))})
		call[v1.ConfigureQueueResponse](r, &v1.ConfigureQueueRequest{Stream: s.name, Group: "first"})
		expect[v1.ReceiveResponse](r, &v1.ReceiveRequest{Stream: s.name, Group: "second"}, exhausted)
		r.disturb(s)
		set(&v1.Quota{Queues: new(uint64), StoredBytes: new(uint64(size * count))})
		request.Records[0].Value = nil
		eventually[v1.AppendResponse](r, 30*time.Second, request, exhausted)
		call[v1.TrimResponse](r, &v1.TrimRequest{Stream: s.name, Before: 1})
		set(&v1.Quota{StoredBytes: new(uint64)})
		call[v1.AppendResponse](r, request)
	})
}
