// Package download reads ranges of objects from a bucket, caches them in memory, and reads ahead of scans. It knows
// no stored format. Package tiering says where the blocks are and how to verify them ([BlockSource]), when to retry, and
// how to report damage.
//
// A [Downloader] owns:
//
//	request.go    requests for ranges and whole objects; a slow one is hedged (sent a second time)
//	slot.go       the slots that bound the requests in flight; several downloaders may share a [SlotPool]
//	latency.go    the bucket's recent response times, and the credit for hedged requests
//	pace.go       the pauses that make read-ahead yield to appends
//	cache.go      the memory cache, in which concurrent readers share one download; job.go has its lifetime
//	budget.go     the part of the cache's memory that read-ahead may use
//	window.go     the policy for how far to read ahead, without I/O
//	scan.go       one reader's read-ahead; prefetch.go divides its blocks among requests, and source.go makes those
//	range.go      [Downloader.ReadRange]; stream.go sends a long range to a client without caching it
//	bulk.go       [LoadInOrder], the read-ahead of background jobs
//
// # Read-ahead
//
// Every scan has a window, which alone decides how far it looks ahead. The budget then decides how much of
// that is downloaded now.
//
// # Invariants
//
//   - Only verified blocks enter the cache. A streamed block's last bytes are sent only if the whole block verifies.
//   - A request holds one slot while it runs, and none between retries. Its hedge runs in the same slot.
//   - Cached and reserved bytes together stay within [Options.CacheBytes], unless the cache is empty.
//   - All read-ahead together holds at most three quarters of that, and one scan at most half of this budget.
//   - A reader never waits for memory. It gets the piece that it asked for even if the cache cannot keep it.
//   - Read-ahead reports no error. A block that it fails to get is loaded singly, and its reader gets that error.
//   - A shared download is cancelled [Linger] after its last user has left. No reader joins a cancelled download.
//   - A block's buffer is reused only after every user has released it. A block that is never released stays valid.
//   - [Downloader.Close] waits for every shared download. Other requests end before their callers return.
//
// # Lock order
//
// The cache's mutex guards the cache, its downloads, the budget and the shared state of every scan. It is never held
// during I/O, and the only callback under it is [BlockSource.Block]. The mutexes of the latency tracker, the pacer,
// the stream tracker and the slot pool are leaves, and none of them is taken under the cache's.
//
// The slot pool's probe lock is held during one request. It is taken while a slot is held, and before the pool's mutex.
package download
