package model

import (
	"cmp"
	"fmt"
	"maps"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk/batch"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// counter is the key to which all clients add.
const counter = "n"

func (c *client) newKeyWrite(via protocol) *write {
	key := []byte(oneOf(c.run, "k1", "k2"))
	w := c.newWrite(batch.ShardOf(key, len(c.b.table.shards)), via, 1)
	w.key = key
	return w
}

// useTable reads a key, and then writes in one of the possible ways.
func (c *client) useTable() {
	s := c.b.table
	if s == nil {
		return
	}
	w := c.newKeyWrite(c.via(s.name, viaKafka, viaHTTP))
	key, value, id := string(w.key), w.values[0], c.unique("id-")
	var got *v1.GetKeyResponse
	during := c.b.timed(func() {
		got, _ = try[v1.GetKeyResponse](c.run, &v1.GetKeyRequest{Table: s.name, Key: w.key}, v1.Reason_REASON_KEY_NOT_FOUND)
	})
	c.saw(key, during, string(got.GetEntry().GetValue()))
	c.pauseUpTo(100 * time.Millisecond)
	put := &v1.PutKeyRequest{Table: s.name, Key: w.key, Value: []byte(value), RequestId: id}
	switch oneOf(c.run, "put", "append", "delete", "add", "add", "swap", "swap", "batch", "batch") {
	case "put":
		c.set(key, c.b.timed(func() { call[v1.PutKeyResponse](c.run, put) }), value)
	case "append":
		c.set(key, c.b.timed(func() { c.mustSend(s, w) }), value)
	case "delete":
		c.set(key, c.b.timed(func() {
			call[v1.DeleteKeyResponse](c.run, &v1.DeleteKeyRequest{Table: s.name, Key: w.key, RequestId: id})
		}), "")
	case "add":
		var sum int64
		request := &v1.AddToKeyRequest{Table: s.name, Key: []byte(counter), Delta: 1, RequestId: id}
		during := c.b.timed(func() {
			sum = hedged(c, func(r *run) int64 { return call[v1.AddToKeyResponse](r, request).GetSum() })
		})
		c.added(during, sum)
	case "swap":
		c.writeBatch(oneOf(c.run, 1, 1, 2), key, got.GetEntry(), "swap")
	default:
		if c.oneIn(2) {
			c.writeBatch(3, counter, nil, "add", "add", "delete")
		} else {
			c.writeBatch(3, key, got.GetEntry(), "swap", "create", "delete")
		}
	}
}

func (c *client) added(during span, sum int64) {
	c.note(counter, during, "an add returns", sum, func(old any) (bool, any) { return cmp.Or(old.(string), "0") == fmt.Sprint(sum-1), fmt.Sprint(sum) })
}

// writeBatch sends several writes to one key at once. A swap requires that the key is still as it was read.
func (c *client) writeBatch(size int, key string, read *v1.TableEntry, kinds ...string) {
	const put, add = v1.KeyOperationKind_KEY_OPERATION_KIND_PUT, v1.KeyOperationKind_KEY_OPERATION_KIND_ADD
	request := &v1.BatchKeysRequest{Table: c.b.table.name}
	for range size {
		op := &v1.KeyOperation{Kind: put, Key: []byte(key), RequestId: c.unique("id-")}
		switch kind := oneOf(c.run, kinds...); {
		case kind == "add":
			op.Kind, op.Delta = add, 1
		case kind == "delete":
			op.Kind = v1.KeyOperationKind_KEY_OPERATION_KIND_DELETE
		case kind == "create" || read == nil:
			op.Value, op.IfAbsent = []byte(c.unique(marker)), true
		default:
			op.Value, op.IfVersion = []byte(c.unique(marker)), &read.Version
		}
		request.Operations = append(request.Operations, op)
	}
	var results []*v1.KeyResult
	attempts := 0
	during := c.b.timed(func() {
		within(patience, func() {
			results = call[v1.BatchKeysResponse](c.run, request).GetResults()
			attempts += c.attempts
			for _, result := range results {
				if e := result.GetError(); e.GetRetryable() || e.GetApplied() == v1.Applied_APPLIED_UNKNOWN {
					c.entry++
					notYet("a write to %s fails: %v", key, e)
				}
			}
		})
	})
	for i, op := range request.Operations {
		switch reason := results[i].GetError().GetReason(); {
		case op.IfAbsent && (reason == accepted || reason == v1.Reason_REASON_KEY_EXISTS):
			c.swapped(op, "", during, reason, attempts > 1)
		case op.IfVersion != nil && (reason == accepted || reason == v1.Reason_REASON_VERSION_MISMATCH):
			c.swapped(op, string(read.GetValue()), during, reason, false)
		case reason != accepted:
			fail("the write {%v} is refused: %v", op, results[i])
		case op.Kind == add:
			c.added(during, results[i].GetSum())
		default:
			c.set(key, during, "")
		}
	}
}

// swapped notes a conditional put. Values are unique, so they stand for versions.
func (c *client) swapped(op *v1.KeyOperation, old string, during span, reason v1.Reason, mayComeLate bool) {
	key, value := string(op.GetKey()), string(op.GetValue())
	if reason == accepted {
		c.note(key, during, "swap "+old+" for", value, func(now any) (bool, any) { return now == old, value })
		return
	}
	c.note(key, during, "a swap does not find", old, func(now any) (bool, any) { return now != old, now })
	if mayComeLate { // An earlier attempt may arrive when the key is absent again.
		c.note(key, span{during.called, never}, "perhaps create", value, func(now any) (bool, any) { return true, cmp.Or(now.(string), value) })
	}
}

// watch is a client's view of the table.
type watch struct {
	cursor   string
	keys     map[string]string
	versions map[string]bool
}

func (c *client) watchTable() {
	c.watch = watch{keys: map[string]string{}, versions: map[string]bool{}}
	for c.b.table != nil && !c.b.over.Load() {
		c.nextEvents()
		c.entry++
		c.pauseUpTo(time.Second)
	}
}

func (c *client) nextEvents() {
	w := &c.watch
	page := call[v1.WatchKeysResponse](c.run, &v1.WatchKeysRequest{Table: c.b.table.name, Current: true, Cursor: w.cursor, Wait: durationpb.New(200 * time.Millisecond)})
	for _, event := range page.GetEvents() {
		key, value := string(event.GetEntry().GetKey()), string(event.GetEntry().GetValue())
		switch event.GetKind() {
		case v1.TableEventKind_TABLE_EVENT_KIND_PUT:
			version := key + " " + event.GetEntry().GetVersion()
			if w.versions[version] {
				fail("a watch delivers %s=%s twice", key, value)
			}
			w.keys[key], w.versions[version] = value, true
			if key == "k1" || key == "k2" {
				c.watched = append(c.watched, value)
			}
		case v1.TableEventKind_TABLE_EVENT_KIND_DELETE:
			delete(w.keys, key)
		case v1.TableEventKind_TABLE_EVENT_KIND_RESET:
			clear(w.keys)
			clear(w.versions)
		}
	}
	w.cursor = page.GetCursor()
}

// checkWatch lets the watch catch up with the model after the burst.
func (c *client) checkWatch(r *run) {
	if c.b.table == nil {
		return
	}
	within(patience, func() {
		c.nextEvents()
		if want := r.streams[c.b.table.name].keys; !maps.Equal(c.watch.keys, want) {
			notYet("a watch has arrived at %v, want %v", c.watch.keys, want)
		}
	})
}
