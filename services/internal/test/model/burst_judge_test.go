package model

import (
	"slices"

	"github.com/varve-io/varve/loadtest/check"
)

// observations are what clients have done and seen.
type observations struct {
	appends    []*appended
	tails      []check.Tail
	pages      []page
	trims      []trim
	accesses   []access
	watched    []string
	tenures    []*tenure
	progress   []progress
	deliveries []*delivery
	taken      []taken
}

func (o *observations) merge(more observations) {
	*o = observations{
		append(o.appends, more.appends...), append(o.tails, more.tails...), append(o.pages, more.pages...),
		append(o.trims, more.trims...), append(o.accesses, more.accesses...), append(o.watched, more.watched...),
		append(o.tenures, more.tenures...), append(o.progress, more.progress...), append(o.deliveries, more.deliveries...),
		append(o.taken, more.taken...),
	}
}

// former returns the shard as it was before the burst.
func (p place) former() *shard {
	if int(p.number) >= len(p.s.shards) {
		return new(shard)
	}
	return p.s.shards[p.number]
}

func (p place) log() check.Log {
	return check.Log{Stream: p.s.name, Incarnation: p.s.incarnation, Shard: p.number}
}

// verdict holds a burst's observations while they are checked.
type verdict struct {
	observations
	b       *burst
	before  *model
	byValue map[string]*appended
	logs    map[place][]string // The final values by offset, with the trimmed ones and those that the burst has aborted.
}

// judge checks a burst and updates the model. If snapshots were taken, it keeps one and returns its id.
func (b *burst) judge(r *run) (snapshot string) {
	v := &verdict{b: b, before: r.model, byValue: map[string]*appended{}, logs: map[place][]string{}}
	b.verdict = v
	for _, c := range b.clients {
		v.merge(c.observations)
	}
	for _, a := range v.appends {
		for _, value := range a.values {
			v.byValue[value], r.writes[value] = a, a.write
		}
	}
	v.checkTenures()
	r.model = v.observe(r, span{b.now(), b.now()}, v.settleLog)

	s, worker := r.streams[b.logs[0].name], b.newClient(r)
	_, dead := worker.drain(s)
	v.merge(worker.observations)
	v.checkPages()
	v.checkDeliveries(r, b, s)
	v.adoptQueue(r, s, s.queues[b.queue], span{b.now(), b.now()}, nil, dead)
	for _, value := range v.watched {
		if !slices.ContainsFunc(v.accesses, func(a access) bool { return a.value == value }) {
			fail("a watch has delivered %s, which no write has committed", value)
		}
	}

	if len(v.taken) > 0 {
		chosen := oneOf(r, v.taken...)
		snapshot = chosen.GetId()
		if ids := sortedKeys(r.snapshots); len(ids) >= 2 {
			r.dropSnapshot(r.choose(ids))
		}
		r.say("restore snapshot %s into another bucket, and check it against what the clients have seen", snapshot)
		r.inCopy(restoration{snapshot: snapshot}, func(copied *run) { r.snapshots[snapshot] = v.judgeSnapshot(copied, chosen) })
	}
	for _, s := range r.listSnapshots() {
		if state := s.GetState(); r.snapshots[s.GetId()] == nil && !s.GetScheduled() && (state == "taking" || state == "kept") {
			r.dropSnapshot(s.GetId())
		}
	}
	return snapshot
}

// observe reads a cluster's state, checks that the burst can have had it during a span, and returns it as a
// model. It passes each shard's records to checkLog.
func (v *verdict) observe(r *run, during span, checkLog func(page)) *model {
	m := v.before.clone()
	for _, former := range v.b.logs {
		s := m.streams[former.name]
		shards := r.describe(s).GetShards()
		v.set(shardCount(s), span{}, uint64(len(former.shards)))
		v.saw(shardCount(s), during, uint64(shards))
		s.grow(int(shards))
		for number, sh := range s.shards {
			p := place{former, uint32(number)}
			ends := r.ends(s, p.number)
			if ends.GetTail() < sh.tail() {
				fail("shard %d of %s ends at %d, but had %d records before the burst", number, s.name, ends.GetTail(), sh.tail())
			}
			v.set(p.start(), span{}, sh.start)
			v.sawEnds(p, during, ends)
			whole := page{p, during, ends.GetStartOffset(), ends.GetTail(), r.readPages(s, p.number)}
			checkLog(whole)
			s.append(p.number, whole.values()[sh.tail():]...)
			s.trim(p.number, whole.from)
			v.observeIdleGroups(r, p, sh, during)
			v.observePositions(r, p, sh, during)
		}
	}
	if former := v.b.table; former != nil {
		keys := r.listKeys(former, "")
		for _, key := range slices.Concat(sortedKeys(former.keys), sortedKeys(keys), []string{"k1", "k2", counter}) {
			v.set(key, span{}, former.keys[key])
			v.saw(key, during, keys[key])
		}
		m.streams[former.name].keys = keys
	}
	v.checkAppends()
	v.checkLinearizable()
	return m
}

func (v *verdict) observePositions(r *run, p place, sh *shard, during span) {
	for _, group := range []string{v.b.members, v.b.readers} {
		offset := r.positionOf(p, group)
		v.sawPosition(v.b, p, group, during, offset)
		if offset > sh.tail() {
			fail("%s is %d, beyond the tail %d", p.position(group), offset, sh.tail())
		}
		if offset > 0 {
			sh.positions[group] = offset
		}
	}
}

// values returns a page's values by offset, from 0. Those that it lacks are empty.
func (p page) values() []string {
	values, least := make([]string, p.next), p.from
	for _, x := range p.records {
		if x.Offset < least || x.Offset >= p.next {
			fail("a read of %v from %d to %d has the records %v", p.log(), p.from, p.next, p.records)
		}
		values[x.Offset], least = x.Value, x.Offset+1
	}
	return values
}

// settleLog completes the final read of a shard with the records that were trimmed or aborted.
func (v *verdict) settleLog(final page) {
	values := final.values()
	copy(values, final.former().records)
	for _, read := range v.pages {
		for _, x := range read.records {
			if read.place == final.place && x.Offset >= final.former().tail() && x.Offset < final.from {
				values[x.Offset] = x.Value
			}
		}
	}
	for _, a := range v.appends {
		if a.place == final.place && a.decision != nil && !a.decision.commit && a.offset < final.next {
			copy(values[a.offset:], a.values)
		}
	}
	v.logs[final.place], v.pages = values, append(v.pages, final)
}

// checkAppends gives the burst's part of each log to the checker of the load tests.
func (v *verdict) checkAppends() {
	h := check.History{Tails: v.tails}
	for _, a := range v.appends {
		base := a.former().tail()
		for i, value := range a.values {
			x := check.Append{Client: a.client, Value: value, Outcome: a.outcome, Called: a.called, Returned: a.returned, Log: a.log(), Offset: a.offset}
			if a.offset != check.Anywhere {
				x.Offset += uint64(i) - base
			}
			if a.expected != nil {
				x.Expected, x.Next = new(*a.expected-base), a.actual-base
			}
			h.Appends = append(h.Appends, x)
		}
	}
	for p, values := range v.logs {
		read := check.Read{Log: p.log(), Final: true}
		for offset, value := range values[p.former().tail():] {
			read.Records = append(read.Records, check.Record{Offset: uint64(offset), Value: value})
		}
		h.Reads = append(h.Reads, read)
	}
	if report := check.Check(&h); !report.OK() {
		fail("the appends are wrong, with offsets that count from the burst's first: %q", report.Examples)
	}
}

// trimmed returns the highest start offset that a shard can have had during a call.
func (o *observations) trimmed(p place, during span) uint64 {
	start := p.former().start
	for _, t := range o.trims {
		if t.place == p && !during.before(t.span) {
			start = max(start, t.offset)
		}
	}
	return start
}

func (v *verdict) checkPages() {
	for _, p := range v.pages {
		v.checkPage(p, func(*decision) bool { return false })
	}
}

// checkPage checks that a page has the committed records of its range, and no others. It may lack those of
// the transactions that mayLack accepts.
func (v *verdict) checkPage(p page, mayLack func(*decision) bool) {
	log, got, start := v.logs[p.place], p.values(), v.trimmed(p.place, p.span)
	if p.next > uint64(len(log)) {
		fail("a reader of %v has reached offset %d, but the log ends at %d", p.log(), p.next, len(log))
	}
	for offset := p.from; offset < p.next; offset++ {
		want, optional := log[offset], offset < start
		if a := v.byValue[want]; a != nil && a.decision != nil {
			if got[offset] != "" && p.before(a.decision.span) {
				fail("a reader of %v saw %s while its transaction was open", p.log(), want)
			}
			if !a.decision.commit {
				want = ""
			}
			optional = optional || mayLack(a.decision)
		}
		if got[offset] != want && (got[offset] != "" || !optional) {
			fail("a reader of %v saw %q at offset %d, want %q; it read from %d to %d", p.log(), got[offset], offset, want, p.from, p.next)
		}
	}
}

// judgeSnapshot checks a cluster that was restored from a snapshot, and returns its model. A snapshot is a
// long read: it has all that was acknowledged before it began, and nothing that began after its end.
func (v *verdict) judgeSnapshot(r *run, snapshot taken) *model {
	m := v.observe(r, snapshot.span, func(p page) {
		v.checkPage(p, func(d *decision) bool { return !d.before(snapshot.span) })
	})
	if !snapshot.GetNotAtomic() {
		v.checkAtomic(r, m, snapshot.span)
	}
	s := m.streams[v.b.logs[0].name]
	q := s.queues[v.b.queue]
	q.burying = len(r.awaitLetters(s, v.b.queue)) > 0 // This cluster may have stored any of them since its start.
	jobs, dead := v.b.newClient(r).drain(s)
	v.adoptQueue(r, s, q, snapshot.span, jobs, dead)
	return m
}

// checkAtomic checks that each transaction is whole or absent, and that no position is ahead of its member's output.
func (v *verdict) checkAtomic(r *run, m *model, during span) {
	shardAt := func(p place) *shard { return place{m.streams[p.s.name], p.number}.former() }
	offsetOf := func(a *appended) uint64 { return uint64(slices.Index(v.logs[a.place], a.values[0])) }
	parts := map[*decision]map[bool][]string{}
	add := func(d *decision, present bool, part string) {
		if parts[d] == nil {
			parts[d] = map[bool][]string{}
		}
		parts[d][present] = append(parts[d][present], part)
	}
	for _, a := range v.appends {
		if sh := shardAt(a.place); a.decision != nil && a.decision.commit && a.offset >= sh.start {
			add(a.decision, slices.Contains(sh.live(), a.values[0]), a.values[0]+" in "+a.log().String())
		}
	}
	for _, done := range v.progress {
		if v.mayPass(done.place, during, done.offset-1, done.offset) { // The position does not prove the commit.
			continue
		}
		reached := shardAt(done.place).positions[v.b.members] >= done.offset
		if done.decision != nil {
			add(done.decision, reached, done.position(v.b.members))
		} else if reached && offsetOf(done.output) >= shardAt(done.output.place).tail() {
			fail("the snapshot has %s at %d, but lacks the earlier output %v", done.position(v.b.members), done.offset, done.output.write)
		}
	}
	for d, found := range parts {
		if len(found) > 1 {
			fail("an atomic snapshot has %q of a transaction, but not %q", found[true], found[false])
		}
		if !d.before(during) && !during.before(d.span) {
			r.called[restoredBusySnapshot] = true
		}
	}
}
