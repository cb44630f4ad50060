package model

import (
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// model is what a cluster should hold. A snapshot holds a copy of it.
type model struct {
	namespaces map[string]namespace
	streams    map[string]*stream // By "namespace/name".
	quotas     map[string]uint64  // The most streams of a namespace; 0 means no limit.
}

type namespace struct {
	createOnAppend bool
	defaults       settings
	ttl            time.Duration
}

// settings are those that histories change. A zero field is not set.
type settings struct {
	retentionAge     time.Duration
	retentionRecords uint64
	maxRecordBytes   uint64
	ackArchive       bool
}

type stream struct {
	name        string
	incarnation uint64
	settings    settings
	ttl         time.Duration
	closed      bool
	restamped   bool // Kafka clients may see append times in place of create times.
	shards      []*shard
	queues      map[string]*queue
	forgotten   []string // Groups that may still exist without a position.

	// A table has keys in place of records, because compaction and expiry change its log at any time.
	table    bool
	marked   bool // It was created as a table, and not as a compacted topic.
	keys     map[string]string
	expiring []string // Keys with a short TTL. They are not in keys.
	hidden   []string // Those that were expiring at the close, after which no delete can be stored.

	feed    *v1.Feed        // Nil unless it is a feed. The model does not hold the copies.
	changes []patternChange // Of the feed's patterns, oldest first.
	push    push
	// Values up to this serial number precede the stream's undelete, or a feed's creation or trim. They need no copy.
	since int64
	// The stream was undeleted while its namespace had a feed, so the copies of the values up to since are marked.
	recovered bool
	// The stream was adopted, so new copies of the values up to this serial number may be marked too.
	adopted int64

	fate *fate
}

// patternChange is a replacement of a feed's patterns.
type patternChange struct {
	former []string
	serial int64 // Values with a higher serial number were appended after the change.
	began  time.Time
}

// push is the zero value if a stream has none.
type push struct {
	path    string // Of its URL. Only undeleted streams share one.
	ordered bool
	keys    [][]byte // Of all its secrets.
	rotated int64    // Values with a higher serial number must be signed with the last.
	filter  filter
	token   string // The value of its own header, if it has one.
	since   int64  // Values below this serial number may have been pushed by an earlier incarnation.
}

// fate is what happened to an incarnation. The copies in snapshots share it, since no restore undoes it.
type fate struct {
	deleted, purged bool
}

type shard struct {
	records   []string // By offset, including the trimmed ones. Those of open and aborted transactions are empty.
	start     uint64
	copied    uint64 // The offsets below it are from Kafka. Their gaps are empty records, and count toward a lag.
	fence     string
	strict    bool
	positions map[string]uint64 // By group.
	last      *write            // The newest append, which a client may repeat.
}

type queue struct {
	maxAttempts     uint32
	ordered, paused bool
	jobs            []job    // All that are not finished.
	burying         bool     // A snapshot may have caught jobs on their way to the dead letters, where a restored cluster takes them.
	dead            []string // The values of the dead letters.
	cancelled       []string // The values of the cancelled jobs, which no reset brings back.
	ids             *jobIDs  // Snapshots and undeleted copies share them.
}

type job struct {
	value    string
	failures uint32
	redriven bool
	lapsed   bool      // It may have one more failure: a lease has expired, or a nack got no answer.
	doubtful bool      // It may not exist: its ack, or its redrive, got no answer.
	due      time.Time // The earliest end of a nack's delay.
}

func newModel() *model {
	return &model{namespaces: map[string]namespace{}, streams: map[string]*stream{}, quotas: map[string]uint64{}}
}

func (m *model) clone() *model {
	c := &model{namespaces: maps.Clone(m.namespaces), streams: map[string]*stream{}, quotas: maps.Clone(m.quotas)}
	for name, s := range m.streams {
		c.streams[name] = s.clone()
	}
	return c
}

// only returns a copy with the streams that keep accepts.
func (m *model) only(keep func(*stream) bool) *model {
	c := m.clone()
	maps.DeleteFunc(c.streams, func(_ string, s *stream) bool { return !keep(s) })
	return c
}

// list returns the streams whose names have a prefix, in order.
func (m *model) list(prefix string) (streams []*stream) {
	for _, name := range sortedKeys(m.streams) {
		if strings.HasPrefix(name, prefix) {
			streams = append(streams, m.streams[name])
		}
	}
	return streams
}

// full reports whether a namespace has as many streams as its quota allows.
func (m *model) full(namespace string) bool {
	return m.quotas[namespace] > 0 && uint64(len(m.list(namespace+"/"))) >= m.quotas[namespace]
}

func newStream(name string, shards int) *stream {
	s := &stream{name: name, queues: map[string]*queue{}, keys: map[string]string{}, fate: new(fate)}
	s.grow(shards)
	return s
}

func (s *stream) clone() *stream {
	c := *s
	c.keys, c.expiring = maps.Clone(s.keys), slices.Clone(s.expiring)
	c.forgotten = slices.Clone(s.forgotten)
	c.shards, c.queues = nil, map[string]*queue{}
	for _, original := range s.shards {
		sh := *original
		sh.records, sh.positions = slices.Clone(sh.records), maps.Clone(sh.positions)
		c.shards = append(c.shards, &sh)
	}
	for name, original := range s.queues {
		q := *original
		q.jobs, q.dead = slices.Clone(q.jobs), slices.Clone(q.dead)
		q.cancelled = slices.Clone(q.cancelled)
		c.queues[name] = &q
	}
	return &c
}

func namespaceOf(stream string) string { return stream[:strings.Index(stream, "/")] }

func (s *stream) namespace() string { return namespaceOf(s.name) }
func (s *stream) topic() string     { return strings.TrimPrefix(s.name, s.namespace()+"/") }

// copies reports whether a stream is a feed whose patterns match a name.
func (s *stream) copies(name string) bool { return s.matches(s.feed.GetPatterns(), name) }

func (s *stream) matches(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		matches, _ := path.Match(s.namespace()+"/"+pattern, name)
		return matches
	})
}

// everCopied reports whether a feed's patterns match a name, or have done so.
func (s *stream) everCopied(name string) bool {
	return s.copies(name) || slices.ContainsFunc(s.changes, func(c patternChange) bool { return s.matches(c.former, name) })
}

// owes reports whether a feed must get a copy of a value that a stream has.
func (s *stream) owes(source *stream, value string) bool {
	since := max(s.since, source.since)
	for _, c := range s.changes {
		if !s.matches(c.former, source.name) {
			since = max(since, c.serial)
		}
	}
	return serialOf(value) > since && s.copies(source.name)
}

// ordered reports whether a stream has an ordered queue, and so cannot grow.
func (s *stream) ordered() bool {
	return s.push.ordered || slices.ContainsFunc(sortedKeys(s.queues), func(name string) bool { return s.queues[name].ordered })
}

func (s *stream) grow(shards int) {
	for len(s.shards) < shards {
		added := &shard{positions: map[string]uint64{}}
		if len(s.shards) > 0 {
			added.fence, added.strict = s.shards[0].fence, s.shards[0].strict
		}
		s.shards = append(s.shards, added)
	}
}

func (s *stream) append(number uint32, values ...string) {
	s.shards[number].records = append(s.shards[number].records, values...)
	for _, q := range s.queues {
		q.add(values)
	}
}

func (s *stream) trim(number uint32, before uint64) {
	sh := s.shards[number]
	sh.passGaps(before)
	sh.start = max(sh.start, before)
	for _, q := range s.queues {
		q.remove(sh.records[:sh.start])
	}
}

// passGaps moves the groups over the offsets without a record that a trim is about to remove.
func (sh *shard) passGaps(before uint64) {
	for group, offset := range sh.positions {
		if offset < sh.start {
			continue
		}
		for offset < min(before, sh.tail()) && sh.records[offset] == "" {
			offset++
		}
		sh.positions[group] = offset
	}
}

// truncate removes a shard's records from an offset on. No group or queue may have passed them.
func (s *stream) truncate(number int, tail uint64) {
	sh := s.shards[number]
	if tail == sh.tail() {
		return
	}
	for _, q := range s.queues {
		q.remove(sh.records[tail:])
	}
	sh.records, sh.last = sh.records[:tail], nil
}

func (s *stream) tails() (tails []uint64) {
	for _, sh := range s.shards {
		tails = append(tails, sh.tail())
	}
	return tails
}

// everAborted reports whether a stream may have had aborted records, including trimmed ones.
func (s *stream) everAborted() bool {
	return slices.ContainsFunc(s.shards, func(sh *shard) bool { return slices.Contains(sh.records, "") })
}

// hasGroup reports whether a consumer group has a position in any shard.
func (s *stream) hasGroup(name string) bool {
	return slices.ContainsFunc(s.shards, func(sh *shard) bool {
		_, ok := sh.positions[name]
		return ok
	})
}

func (sh *shard) tail() uint64   { return uint64(len(sh.records)) }
func (sh *shard) live() []string { return sh.records[sh.start:] }

// visible returns the offset after the last record that is neither open nor aborted.
func (sh *shard) visible() uint64 {
	end := sh.tail()
	for end > max(sh.start, sh.copied) && sh.records[end-1] == "" {
		end--
	}
	return end
}

// aborted counts the open and aborted records.
func (s *stream) aborted() (count uint64) {
	for _, sh := range s.shards {
		for _, value := range sh.live() {
			if value == "" {
				count++
			}
		}
	}
	return count
}

func (q *queue) add(values []string) {
	for _, value := range values {
		if value != "" {
			q.jobs = append(q.jobs, job{value: value})
		}
	}
}

// certain returns the jobs that the queue must have.
func (q *queue) certain() []job {
	return slices.DeleteFunc(slices.Clone(q.jobs), func(j job) bool { return j.doubtful })
}

// remove drops the jobs of some records. Redriven jobs are copies, so they stay.
func (q *queue) remove(values []string) {
	q.jobs = slices.DeleteFunc(q.jobs, func(j job) bool { return !j.redriven && slices.Contains(values, j.value) })
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
