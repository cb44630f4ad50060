package table

import (
	"bytes"
	"hash/maphash"
	"iter"
	"math/bits"
	"runtime"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
)

// instant is a time on the monotonic clock, counted from the creation of the [Service]. It is
// positive, so that 0 can mean "never".
type instant time.Duration

// keyOverhead is the memory that the index counts for a key beside its bytes.
const keyOverhead = 64

// maxReservedKeys bounds the space for keys that is reserved on an estimate.
const maxReservedKeys = 64 << 20

func keyCost(key []byte) int64 { return int64(len(key)) + keyOverhead }

// location says where the value of a key is, and for how long it is valid.
type location struct {
	offset   meta.Offset
	size     int
	deadline instant // 0 if the key does not expire.
}

func (l location) expired(now instant) bool { return l.deadline != 0 && l.deadline <= now }

// remaining returns the lifetime that a key has left, or 0 if it does not expire.
func (l location) remaining(now instant) time.Duration {
	if l.deadline == 0 {
		return 0
	}
	return max(time.Duration(l.deadline-now), time.Nanosecond)
}

// item is a key of the index. The item of a deleted key stays until the index is vacuumed.
type item struct {
	offset  meta.Offset
	keyAt   uint32
	size    uint32
	expiry  uint32 // One more than its position in the expiry heap, or 0.
	keyLen  uint16
	present bool
}

// index maps keys to locations. It is a hash table without pointers, because a million keys must
// load about as fast as they are read, and must not burden the garbage collector. The keys are
// sorted only when they are listed. The zero value is empty. It is not safe for concurrent use.
type index struct {
	seed  maphash.Seed
	keys  []byte
	items []item
	// slots is probed linearly. A slot holds the upper half of the key's hash and one more than
	// the item's number, or 0 if it is free. The upper bits of the hash choose the first slot.
	slots  []uint64
	shift  uint
	sorted []uint32 // The numbers of the first len(sorted) items, in key order.
	heap   []expiry

	count        int64 // The keys that are present.
	bytes, waste int64 // The cost of the present and of the deleted keys.
}

func (x *index) key(n uint32) []byte {
	it := &x.items[n]
	return x.keys[it.keyAt:][:it.keyLen:it.keyLen]
}

func (x *index) location(n uint32) location {
	it := &x.items[n]
	l := location{offset: it.offset, size: int(it.size)}
	if it.expiry != 0 {
		l.deadline = x.heap[it.expiry-1].deadline
	}
	return l
}

// probe returns the slot of a key, or the free slot where it belongs.
func (x *index) probe(key []byte, hash uint64) *uint64 {
	for i, mask := hash>>x.shift, uint64(len(x.slots)-1); ; i = (i + 1) & mask {
		slot := &x.slots[i]
		if *slot == 0 || *slot>>32 == hash>>32 && bytes.Equal(x.key(uint32(*slot)-1), key) {
			return slot
		}
	}
}

// find returns the number of a key's item, if the key is present.
func (x *index) find(key []byte) (uint32, bool) {
	if len(x.slots) == 0 {
		return 0, false
	}
	slot := *x.probe(key, maphash.Bytes(x.seed, key))
	n := uint32(slot) - 1
	return n, slot != 0 && x.items[n].present
}

func (x *index) get(key []byte) (location, bool) {
	n, ok := x.find(key)
	if !ok {
		return location{}, false
	}
	return x.location(n), true
}

func (x *index) put(key []byte, l location) {
	if len(x.items) >= len(x.slots)/4*3 {
		x.reserve(2 * len(x.items))
	}
	hash := maphash.Bytes(x.seed, key)
	slot := x.probe(key, hash)
	if *slot == 0 {
		if len(x.keys)+len(key) > cap(x.keys) {
			x.keys = slices.Grow(x.keys, len(x.keys)+len(key))
		}
		x.items = append(x.items, item{keyAt: uint32(len(x.keys)), keyLen: uint16(len(key))})
		x.keys = append(x.keys, key...)
		*slot = hash>>32<<32 | uint64(len(x.items))
		x.waste += keyCost(key)
	}
	n := uint32(*slot) - 1
	it := &x.items[n]
	if !it.present {
		it.present = true
		x.count++
		x.bytes += keyCost(key)
		x.waste -= keyCost(key)
	}
	it.offset, it.size = l.offset, uint32(l.size)
	if l.deadline != 0 || it.expiry != 0 {
		x.setDeadline(n, l.deadline)
	}
}

// prefetch loads the slots of some records' keys into the processor's cache. The loads overlap,
// whereas each put would wait for its own.
func (x *index) prefetch(records []batch.View) {
	if len(x.slots) < 1<<15 {
		return
	}
	var hashes [applyGroup]uint64
	for i := range records {
		hashes[i] = maphash.Bytes(x.seed, records[i].Key)
	}
	var sum uint64
	for _, hash := range hashes[:len(records)] {
		sum += x.slots[hash>>x.shift]
	}
	runtime.KeepAlive(sum)
}

// reserve makes space for a number of items. It reads no key, because the slots hold the bits that
// place them.
func (x *index) reserve(items int) {
	old, shift := x.slots, bits.Len(uint(max(items*4/3, 8)-1))
	if old == nil {
		x.seed = maphash.MakeSeed()
	}
	if n := len(x.items); n > 0 && items > cap(x.items) {
		x.keys = append(make([]byte, 0, min((len(x.keys)/n+1)*items, len(x.keys)+maxReservedKeys)), x.keys...)
		x.items = append(make([]item, 0, items), x.items...)
	}
	if 1<<shift <= len(old) {
		return
	}
	x.slots, x.shift = make([]uint64, 1<<shift), uint(64-shift)
	mask := uint64(len(x.slots) - 1)
	for _, slot := range old {
		if slot == 0 {
			continue
		}
		i := slot >> x.shift
		for x.slots[i] != 0 {
			i = (i + 1) & mask
		}
		x.slots[i] = slot
	}
}

func (x *index) delete(key []byte) {
	if n, ok := x.find(key); ok {
		x.remove(n)
		x.vacuum()
	}
}

func (x *index) remove(n uint32) {
	cost := keyCost(x.key(n))
	x.items[n].present = false
	x.count--
	x.bytes -= cost
	x.waste += cost
	x.setDeadline(n, 0)
}

// trim deletes the keys whose records lie below an offset, and reports whether there were any.
func (x *index) trim(start meta.Offset) bool {
	before := x.count
	for n := range x.items {
		if it := &x.items[n]; it.present && it.offset < start {
			x.remove(uint32(n))
		}
	}
	x.vacuum()
	return x.count < before
}

// vacuum frees the memory of deleted keys once they take a third of the index.
func (x *index) vacuum() {
	if x.waste >= x.bytes/2+16<<10 {
		x.rewrite()
	}
}

// shrink frees memory that was reserved for far more keys than came.
func (x *index) shrink() {
	if cap(x.items) > 3*len(x.items)+1024 {
		x.rewrite()
	}
}

// rewrite copies the present keys to new memory. Slices of keys that were returned earlier stay valid.
func (x *index) rewrite() {
	var fresh index
	fresh.reserve(int(x.count))
	keep := func(n uint32) {
		if x.items[n].present {
			fresh.put(x.key(n), x.location(n))
		}
	}
	for _, n := range x.sorted {
		keep(n)
	}
	fresh.sorted = numbers(0, len(fresh.items))
	for n := len(x.sorted); n < len(x.items); n++ {
		keep(uint32(n))
	}
	*x = fresh
}

func numbers(from, to int) []uint32 {
	list := make([]uint32, to-from)
	for i := range list {
		list[i] = uint32(from + i)
	}
	return list
}

// search returns the position of a key among sorted item numbers.
func (x *index) search(sorted []uint32, key []byte) int {
	at, _ := slices.BinarySearchFunc(sorted, key, func(n uint32, key []byte) int { return bytes.Compare(x.key(n), key) })
	return at
}

// sort merges the items that were added since the last call into the sorted ones.
func (x *index) sort() {
	end := len(x.sorted)
	added := numbers(end, len(x.items))
	slices.SortFunc(added, func(a, b uint32) int { return bytes.Compare(x.key(a), x.key(b)) })
	x.sorted = append(x.sorted, added...)
	for i, n := range slices.Backward(added) {
		at := x.search(x.sorted[:end], x.key(n))
		copy(x.sorted[at+i+1:], x.sorted[at:end])
		x.sorted[at+i], end = n, at
	}
}

// ascend yields the present keys from a key on, in order.
func (x *index) ascend(from []byte) iter.Seq2[[]byte, location] {
	return func(yield func([]byte, location) bool) {
		x.sort()
		for _, n := range x.sorted[x.search(x.sorted, from):] {
			if x.items[n].present && !yield(x.key(n), x.location(n)) {
				return
			}
		}
	}
}
