package front

import "sync"

// A buffer is large so that a body takes few system calls and few timers.
type buffer [256 << 10]byte

// bufferPool holds the buffers through which the proxy copies responses.
type bufferPool struct{ pool sync.Pool }

func (p *bufferPool) Get() []byte {
	if b, ok := p.pool.Get().(*buffer); ok {
		return b[:]
	}
	return new(buffer)[:]
}

func (p *bufferPool) Put(b []byte) { p.pool.Put((*buffer)(b)) }
