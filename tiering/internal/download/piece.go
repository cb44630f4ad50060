package download

import "sync/atomic"

// CacheKey is an object and a place in it. Object keys carry the incarnation, so a recreated stream
// never gets a block of the one before.
type CacheKey struct {
	Object string
	At     int64
}

// Piece is a part of an object. It is read-only.
type Piece struct {
	Bytes   []byte
	Decoded any   // What the bytes of an index decode to; nil for a block.
	Cost    int64 // The memory of an index that is cached without its bytes. Such a piece is never stored on disk.

	users *atomic.Int32 // Of a block: the cache, and each caller that has not released it.
}

// NewBlock returns a piece whose buffer is reused once all users have released it.
func NewBlock(data []byte) Piece { return Piece{Bytes: data, users: new(atomic.Int32)} }

// Retain adds a user, who may call [Cache.Release] once. The caller must be a user.
func (p Piece) Retain() { p.addUsers(1) }

func (p Piece) addUsers(n int32) {
	if p.users != nil {
		p.users.Add(n)
	}
}

// size is the memory that the piece takes in the cache.
func (p Piece) size() int64 {
	if p.Decoded == nil {
		return blockCost(int64(len(p.Bytes)))
	}
	return 256 + 3*int64(len(p.Bytes)) + p.Cost
}

// blockCost is the memory that a cached block of some length takes.
func blockCost(length int64) int64 { return length + 128 }
