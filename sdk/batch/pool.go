package batch

import (
	"math/bits"
	"sync"
	"sync/atomic"
	"unsafe"
)

// Pool holds buffers for the batches and blocks to come, so that steady traffic
// leaves the collector nothing to do. What nobody uses is gone after two collections. The
// zero value is ready; safe for concurrent use.
type Pool struct {
	classes [(mostPooled-leastPooled)*steps + 1]sync.Pool // of *byte, the first of a buffer: a slice would have to be allocated
}

const (
	leastPooled, mostPooled = 8, 23 // 256 B to 8 MiB: less costs the collector little
	steps                   = 8     // sizes from one power of two to the next: at most an eighth is unused
)

// class is the one of the largest size that is not above n, which is within the range.
func class(n int) int {
	power := bits.Len(uint(n)) - 1
	return (power-leastPooled)*steps + n*steps>>power - steps
}

// Get returns n bytes of any content.
func (p *Pool) Get(n int) []byte { return p.get(n, 0) }

// Borrow is [Pool.Get] for memory that comes back soon. For 16 to 256 KiB, a busy producer's batches,
// a buffer of up to twice the size serves before a new one is made: else each class would keep as
// many as it ever needed at once. A larger request may get one and a half times its size.
func (p *Pool) Borrow(n int) []byte {
	if n > 16<<10 && n <= 256<<10 {
		return p.get(n, steps-1)
	} else if n > 256<<10 {
		return p.get(n, steps/2-1)
	}
	return p.get(n, 0)
}

// get looks into the class for n bytes, and so many above it.
func (p *Pool) get(n, above int) []byte {
	if n <= 1<<leastPooled || n > 1<<mostPooled {
		return make([]byte, n)
	}
	c := class(n-1) + 1
	for larger := c; larger <= min(c+above, len(p.classes)-1); larger++ {
		if first, ok := p.classes[larger].Get().(*byte); ok {
			return unsafe.Slice(first, classSize(larger))[:n]
		}
	}
	return make([]byte, n, classSize(c))
}

func classSize(c int) int { return (steps + c%steps) << (leastPooled + c/steps) / steps }

// Put takes a buffer, wherever it came from, that nobody uses any more up to its capacity.
func (p *Pool) Put(b []byte) {
	if n := cap(b); n > 1<<leastPooled && n <= 1<<mostPooled {
		p.classes[class(n)].Put(unsafe.SliceData(b))
	}
}

// A Loan is buffers of a pool that go back together. Not safe for concurrent use.
type Loan struct {
	Pool  *Pool
	taken [][]byte
}

// Get is [Pool.Borrow].
func (l *Loan) Get(n int) []byte {
	b := l.Pool.Borrow(n)
	l.taken = append(l.taken, b)
	return b
}

// Return gives back what was taken: nobody uses it any more.
func (l *Loan) Return() {
	for _, b := range l.taken {
		l.Pool.Put(b)
	}
	l.Forgive()
}

// Forgive leaves what was taken to whoever has it.
func (l *Loan) Forgive() {
	clear(l.taken)
	l.taken = l.taken[:0]
}

// Shared is a buffer with several users, which goes back to its pool when the last one releases
// it. One who never does leaves it to the collector. A nil Shared stands for memory of no pool.
// Safe for concurrent use.
type Shared struct {
	pool  *Pool
	bytes []byte
	users atomic.Int32
}

// Share makes the caller the first user of a buffer that [Pool.Put] could take after that.
func (p *Pool) Share(b []byte) *Shared { return (&Shared{pool: p, bytes: b}).Hold() }

// Hold is called by a user to add another, and returns s.
func (s *Shared) Hold() *Shared {
	if s != nil {
		s.users.Add(1)
	}
	return s
}

// Release is called at most once for each user.
func (s *Shared) Release() {
	if s != nil && s.users.Add(-1) == 0 {
		s.pool.Put(s.bytes)
	}
}
