package model

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk/batch"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// pickKey returns a table and a key that is not about to expire.
func (r *run) pickKey() (*stream, string) {
	s, key := r.pick(isTable), oneOf(r, "k1", "k2", "k3", "k4")
	if s != nil && slices.Contains(s.expiring, key) {
		r.awaitKeyExpiry(s)
	}
	return s, key
}

func (r *run) awaitKeyExpiry(s *stream) {
	for _, key := range s.expiring {
		eventually[v1.GetKeyResponse](r, patience, &v1.GetKeyRequest{Table: s.name, Key: []byte(key)}, v1.Reason_REASON_KEY_NOT_FOUND)
	}
	s.expiring = nil
}

func (r *run) writeKey() {
	s, key := r.pickKey()
	switch {
	case s == nil:
	case s.closed:
		r.say("put %s into the closed table %s", key, s.name)
		expect[v1.PutKeyResponse](r, &v1.PutKeyRequest{Table: s.name, Key: []byte(key)}, v1.Reason_REASON_STREAM_CLOSED)
	default:
		oneOf(r, r.putKey, r.putKey, r.putKey, r.swapKey, r.addToKey, r.addToKey, r.deleteKey, r.expireKey)(s, key)
	}
}

func (r *run) putKey(s *stream, key string) {
	value, ttl, ifAbsent := r.unique(marker), oneOf(r, 0, forever, 2*time.Second), r.oneIn(4)
	r.say("put %s=%s into %s, TTL %v, if absent: %t", key, value, s.name, ttl, ifAbsent)
	request := &v1.PutKeyRequest{
		Table: s.name, Key: []byte(key), Value: []byte(value), Ttl: durationpb.New(ttl), IfAbsent: ifAbsent,
		RequestId: r.unique("id-"),
	}
	if ifAbsent && s.keys[key] != "" {
		expect[v1.PutKeyResponse](r, request, v1.Reason_REASON_KEY_EXISTS)
		return
	}
	began := time.Now()
	call[v1.PutKeyResponse](r, request)
	s.keys[key] = value
	if ttl > 0 && ttl < forever {
		_, reason := try[v1.GetKeyResponse](r, &v1.GetKeyRequest{Table: s.name, Key: []byte(key)}, v1.Reason_REASON_KEY_NOT_FOUND)
		if age := time.Since(began); reason != accepted && age < ttl-time.Millisecond {
			fail("key %s has expired after %v", key, age)
		}
		delete(s.keys, key)
		s.expiring = append(s.expiring, key)
	}
}

// expireKey gives a counter a TTL. An add keeps that, and a put replaces it.
func (r *run) expireKey(s *stream, key string) {
	const ttl = 4 * time.Second
	if r.realTime {
		return
	}
	r.heal()
	var earliest, latest time.Time
	put := func(ttl time.Duration) {
		earliest = time.Now().Add(ttl)
		call[v1.PutKeyResponse](r, &v1.PutKeyRequest{Table: s.name, Key: []byte(key), Value: []byte("1"), Ttl: durationpb.New(ttl), RequestId: r.unique("id-")})
		latest = time.Now().Add(ttl + time.Millisecond)
	}
	then := oneOf(r, "add to it", "renew it", "make it permanent")
	r.say("put %s into %s with a TTL of %v, and %s", key, s.name, ttl, then)
	put(ttl)
	time.Sleep(ttl / 4)
	switch then {
	case "add to it":
		sum := call[v1.AddToKeyResponse](r, &v1.AddToKeyRequest{Table: s.name, Key: []byte(key), Delta: 1, RequestId: r.unique("id-")}).GetSum()
		if sum == 1 && time.Now().After(earliest) { // The add came too late, and began a new counter.
			s.keys[key] = "1"
			return
		}
	case "renew it":
		put(ttl)
	default:
		put(0)
		s.keys[key] = "1"
		time.Sleep(ttl)
		return
	}
	r.disturb(s)
	lasts("the key's life", earliest, latest, func() bool {
		if r.oneIn(2) {
			return len(r.listKeys(s, key)) > 0
		}
		_, reason := try[v1.GetKeyResponse](r, &v1.GetKeyRequest{Table: s.name, Key: []byte(key)}, v1.Reason_REASON_KEY_NOT_FOUND)
		return reason == accepted
	})
	delete(s.keys, key)
	s.expiring = append(s.expiring, key)
	if r.oneIn(2) {
		r.awaitKeyExpiry(s)
		oneOf(r, r.putKey, r.addToKey)(s, key)
	}
}

// swapKey writes twice with the same expected version. Only the first write may succeed.
func (r *run) swapKey(s *stream, key string) {
	if s.keys[key] == "" {
		return
	}
	value := r.unique(marker)
	r.say("compare and swap %s=%s in %s", key, value, s.name)
	entry := call[v1.GetKeyResponse](r, &v1.GetKeyRequest{Table: s.name, Key: []byte(key)}).GetEntry()
	if got := string(entry.GetValue()); got != s.keys[key] {
		fail("key %s is %s, want %s", key, got, s.keys[key])
	}
	request := &v1.BatchKeysRequest{Table: s.name, Operations: []*v1.KeyOperation{{
		Kind: v1.KeyOperationKind_KEY_OPERATION_KIND_PUT, Key: []byte(key), Value: []byte(value),
		IfVersion: &entry.Version, RequestId: r.unique("id-"),
	}}}
	within(patience, func() {
		if refusal := call[v1.BatchKeysResponse](r, request).GetResults()[0].GetError(); refusal.GetRetryable() {
			notYet("the put fails: %v", refusal)
		} else if refusal != nil {
			fail("the put is refused: %v", refusal)
		}
	})
	s.keys[key] = value
	expect[v1.DeleteKeyResponse](r, &v1.DeleteKeyRequest{Table: s.name, Key: []byte(key), IfVersion: &entry.Version},
		v1.Reason_REASON_VERSION_MISMATCH)
}

func (r *run) addToKey(s *stream, key string) {
	request := &v1.AddToKeyRequest{Table: s.name, Key: []byte(key), Delta: oneOf[int64](r, -2, 5), RequestId: r.unique("id-")}
	r.say("add %d to %s in %s, and repeat the request", request.Delta, key, s.name)
	sum, err := strconv.ParseInt(cmp.Or(s.keys[key], "0"), 10, 64)
	if err != nil {
		expect[v1.AddToKeyResponse](r, request, v1.Reason_REASON_NOT_A_COUNTER)
		return
	}
	sum += request.Delta
	for i := range 2 {
		if i > 0 {
			r.disturb(s)
		}
		if got := call[v1.AddToKeyResponse](r, request).GetSum(); got != sum {
			fail("the sum is %d, want %d", got, sum)
		}
	}
	s.keys[key] = fmt.Sprint(sum)
}

func (r *run) deleteKey(s *stream, key string) {
	r.say("delete %s from %s", key, s.name)
	before, _ := try[v1.GetKeyResponse](r, &v1.GetKeyRequest{Table: s.name, Key: []byte(key)}, v1.Reason_REASON_KEY_NOT_FOUND)
	call[v1.DeleteKeyResponse](r, &v1.DeleteKeyRequest{Table: s.name, Key: []byte(key), RequestId: r.unique("id-")})
	delete(s.keys, key)
	if version := before.GetEntry().GetVersion(); version != "" {
		expect[v1.PutKeyResponse](r, &v1.PutKeyRequest{Table: s.name, Key: []byte(key), IfVersion: &version}, v1.Reason_REASON_VERSION_MISMATCH)
	}
}

// appendToTable writes a key as a producer does. Kafka clients differ in how they choose its shard.
func (r *run) appendToTable() {
	s, key := r.pickKey()
	if s == nil || s.closed {
		return
	}
	w := r.newWrite(batch.ShardOf([]byte(key), len(s.shards)), r.via(s.name, viaKafka, viaHTTP), 2)
	w.key = []byte(key)
	right := w.shard
	if w.via == viaKafka && s.marked {
		w.shard, _ = r.pickShard(s)
	}
	r.say("append to table %s: %v", s.name, w)
	if got := r.send(s, w); got != (w.shard == right) {
		fail("the append is acknowledged: %t, and its key belongs to shard %d", got, right)
	} else if got {
		s.keys[key] = w.values[len(w.values)-1]
	}
}
