//go:build kafka && system

package kafka

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
)

var (
	firstSeed = flag.Uint64("seed", 1, "first seed of the random requests in TestAgainstApacheKafka")
	seeds     = flag.Uint64("seeds", 5, "number of those seeds")
)

// A walk is random requests about one topic, its producers and its groups. It avoids the differences in
// services/docs/protocols.md: the largest time after a deletion, very late retries, and commits with too much metadata.
type walk struct {
	*script
	*rand.Rand
	name      string // Of the topic.
	end       int64  // Of partition 0.
	trimmed   bool
	producers [2]sequencer
}

// A sequencer is an idempotent producer of partition 0.
type sequencer struct {
	id    int64
	epoch int16
	next  int32
}

func oneOf[T any](w *walk, choices ...T) T { return choices[w.IntN(len(choices))] }

func (s *script) random(seed uint64) {
	w := &walk{script: s, Rand: rand.New(rand.NewPCG(seed, 0)), name: fmt.Sprint("random-", seed)}
	w.producers = [2]sequencer{{id: s.newProducer()}, {id: s.newProducer()}}
	s.create(w.name, 1)
	s.await("OK", func() string { return s.list(w.name, 0, -1) })
	for i := range 100 {
		request, answer := oneOf(w, w.write, w.write, w.writeInSequence, w.writeInSequence, w.read, w.read, w.useGroup, w.useGroup, w.administer)()
		s.note(fmt.Sprintf("seed %d, step %d: %s", seed, i, request), answer)
	}
}

// values returns the values of the next batch, and chooses its times and its key.
func (w *walk) values() (values []string) {
	w.shift, w.key = 10*w.Int64N(50), oneOf(w, nil, []byte{}, []byte("a"), []byte("b"))
	for range 1 + w.IntN(3) {
		values = append(values, strings.Repeat("v", oneOf(w, 0, 1, 5, 60)))
	}
	return values
}

// append sends a batch to partition 0, and reports whether it was stored as a new one.
func (w *walk) append(batch []byte, records int) (answer string, stored bool) {
	answer = w.produce(w.name, 0, -1, batch)
	if stored = answer == fmt.Sprint("OK, offset ", w.end); stored {
		w.end += int64(records)
	}
	return answer, stored
}

func (w *walk) write() (request, answer string) {
	values := w.values()
	batch := w.batch(-1, -1, -1, values...)
	answer, _ = w.append(batch, len(values))
	return fmt.Sprintf("produce %d records in %d bytes with key %#v at time %d", len(values), len(batch), w.key, w.shift), answer
}

func (w *walk) writeInSequence() (request, answer string) {
	n, values := w.IntN(len(w.producers)), w.values()
	p := &w.producers[n]
	epoch := max(0, p.epoch+oneOf[int16](w, -1, 0, 0, 0, 0, 0, 1))
	sequence := max(0, oneOf(w, p.next, p.next, p.next, p.next, p.next+1, p.next-int32(len(values))))
	if epoch > p.epoch && w.IntN(2) == 0 {
		sequence = 0
	}
	answer, stored := w.append(w.batch(p.id, epoch, sequence, values...), len(values))
	if stored {
		p.epoch, p.next = epoch, sequence+int32(len(values))
	}
	return fmt.Sprintf("produce %d records at time %d as producer %d with epoch %d and sequence %d", len(values), w.shift, n, epoch, sequence), answer
}

func (w *walk) offset() int64 { return w.Int64N(w.end+3) - 1 }

func (w *walk) read() (request, answer string) {
	if w.IntN(2) == 0 {
		offset, limit := w.offset(), oneOf[int32](w, 1, 1<<20)
		return fmt.Sprintf("fetch %d bytes from offset %d", limit, offset), w.fetch(w.name, 0, offset, limit)
	}
	partition, at := oneOf[int32](w, 0, 0, 0, 0, 1, 3), oneOf(w, -1, -2, -3, w.Int64N(550), w.Int64N(550))
	if at == -3 && w.trimmed {
		at = -2
	}
	request = fmt.Sprintf("look up time %d in partition %d", at, partition)
	if at >= 0 {
		at += w.start
	}
	return request, w.list(w.name, partition, at)
}

func (w *walk) useGroup() (request, answer string) {
	group := oneOf(w, "plain-", "$Order Service/") + w.name
	w.await("OK", func() string { return w.position(group, w.name) }) // Its coordinator may have to load.
	switch w.IntN(8) {
	case 0:
		return "delete " + group, w.deleteGroup(group)
	case 1:
		return "delete the position of " + group, w.forget(group, w.name)
	case 2:
		return "describe " + group, w.describeGroup(group)
	case 3, 4:
		return "position of " + group, w.position(group, w.name)
	}
	offset, generation, metadata := 1+w.offset(), oneOf[int32](w, -1, -1, -1, -1, 1), strings.Repeat("m", oneOf(w, 0, 3, 3, 4096))
	return fmt.Sprintf("commit %d with %d bytes for %s in generation %d", offset, len(metadata), group, generation),
		w.commit(group, "", generation, w.name, offset, metadata)
}

func (w *walk) administer() (request, answer string) {
	switch w.IntN(5) {
	case 0:
		offset := w.offset()
		w.trimmed = true
		return fmt.Sprint("delete the records before ", offset), w.trim(w.name, offset)
	case 1:
		count := w.Int32N(4)
		if answer = w.grow(w.name, count); answer == "OK" {
			w.awaitChanges()
		}
		return fmt.Sprint("grow to ", count), answer + "; " + w.metadata(w.name)
	}
	request = oneOf(w, "cleanup.policy=compact", "cleanup.policy=delete", "cleanup.policy=compact,delete", "cleanup.policy=none",
		"max.message.bytes=150", "max.message.bytes=10000000", "max.message.bytes=-1", "retention.ms=-1", "retention.ms=-2",
		"retention.ms=86400000", "segment.bytes=2000000", "min.insync.replicas=0", "delete.retention.ms=5")
	key, value, _ := strings.Cut(request, "=")
	if answer = w.alter(w.name, key, value); answer == "OK" {
		w.awaitChanges()
		answer = w.config(w.name, key)
	}
	return "set " + request, answer
}

// awaitChanges waits until the broker has applied the earlier changes of topics. Kafka shows a change before
// it applies it, and applies it before it shows the next. The first of two more may arrive together with it.
func (w *walk) awaitChanges() {
	for i := range 2 {
		value := fmt.Sprint(2*len(w.answers) + i)
		w.alter("small", "file.delete.delay.ms", value)
		w.await("OK, file.delete.delay.ms="+value+" ", func() string { return w.config("small", "file.delete.delay.ms") })
	}
}
