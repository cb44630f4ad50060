package download

const (
	// RequestBlocks is how many blocks one request of a scan brings at most. A store takes little
	// longer for eight than for two. Where one connection limits a scan, more requests at once bring more.
	RequestBlocks = 8
	// distantRequest is the size of a request to a distant bucket, where one connection is slow.
	distantRequest = 2 << 20
)

// Prefetch starts the downloads of the blocks of a source that are not cached. They lie in one object, without
// gaps. Current says that the reader is about to ask for the first of them. Prefetch returns false if the
// budget has no memory for some of the blocks.
func (s *Scan) Prefetch(src BlockSource, current bool) (fits bool) {
	p := prefetch{owner: s, src: src, read: s.d.readAdjacent, end: src.Len(), current: current}
	return p.start()
}

// PrefetchScattered is [Scan.Prefetch] for blocks with gaps, in several objects. The reader is about to ask for the first.
func (s *Scan) PrefetchScattered(src BlockSource) {
	p := prefetch{owner: s, src: src, read: s.d.readScattered, end: src.Len(), current: true}
	p.start()
}

// prefetch divides the blocks [first, end) of a source among requests.
type prefetch struct {
	owner   *Scan
	src     BlockSource
	read    runReader
	first   int
	end     int
	current bool // The reader is about to ask for the first block, which therefore needs no share.
}

// start starts the requests, and returns false if the budget has no memory for some blocks.
func (p *prefetch) start() (fits bool) {
	if p.first == p.end {
		return true
	}
	perRequest := blocksPerRequest(p.owner.d.times.get(), p.cost(p.first), p.owner.ranged)
	c := p.owner.d.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	from := p.nextAbsent(p.first)
	if p.tooFewAbsent(from, perRequest) {
		return true
	}
	for from < p.end && !c.closed {
		to := min(from+perRequest, p.end)
		if p.waitsForMemory(from, to) {
			return false
		}
		flights := p.newFlights(from, to)
		if len(flights) == 0 {
			return false
		}
		readerLoadsIt := p.isCurrent(from) && len(flights) == 1
		if !readerLoadsIt {
			p.startRequest(from, flights)
		}
		from = p.nextAbsent(from + len(flights))
	}
	return true
}

// blocksPerRequest returns how many blocks of some size to download with one request.
func blocksPerRequest(bucket latency, blockBytes int64, ranged bool) int {
	if !bucket.distant() {
		return RequestBlocks
	}
	requestBytes := int64(distantRequest)
	if ranged {
		requestBytes *= 2
	}
	rounded := (requestBytes + blockBytes/2) / blockBytes
	return int(min(max(1, rounded), RequestBlocks))
}

func (p *prefetch) cost(i int) int64 { return blockCost(p.src.Block(i).Len) }

func (p *prefetch) isCurrent(i int) bool { return p.current && i == p.first }

// nextAbsent returns the first block from i on that is neither cached nor being downloaded, or else p.end.
// The caller holds the cache's mutex.
func (p *prefetch) nextAbsent(i int) int {
	for i < p.end && p.owner.d.cache.present(p.src.Block(i).Key) {
		i++
	}
	return i
}

// tooFewAbsent reports whether the blocks from one on are not yet worth a request. Without this rule, a
// window that moves by one block would make one request for each block.
func (p *prefetch) tooFewAbsent(from, perRequest int) bool {
	if from == p.first {
		return false
	}
	return p.end-from < min(perRequest, (p.end-p.first)/2)
}

// waitsForMemory reports whether the request for the blocks [from, to) should wait until the reader has
// freed memory for all of them. Without this rule, a small cache would make one request for each block.
// The caller holds the cache's mutex.
func (p *prefetch) waitsForMemory(from, to int) bool {
	if from == p.first {
		return false
	}
	if p.owner.memory.bytes == 0 { // The reader has nothing to free.
		return false
	}
	bytes := int64(0)
	for i := from; i < to; i++ {
		bytes += p.cost(i)
	}
	return !p.owner.d.cache.canTakeAll(&p.owner.memory, bytes)
}

// newFlights returns flights for the blocks [from, to), up to the first that is present or gets no share.
// The caller holds the cache's mutex.
func (p *prefetch) newFlights(from, to int) (flights []*flight) {
	c := p.owner.d.cache
	for i := from; i < to; i++ {
		if c.present(p.src.Block(i).Key) {
			break
		}
		var memory share
		if !p.isCurrent(i) {
			var ok bool
			memory, ok = c.take(&p.owner.memory, p.cost(i))
			if !ok {
				break
			}
		}
		flights = append(flights, &flight{done: make(chan struct{}), share: memory})
	}
	return flights
}

// startRequest registers the flights of the blocks from one on, and starts their download. The caller holds
// the cache's mutex.
func (p *prefetch) startRequest(from int, flights []*flight) {
	c := p.owner.d.cache
	job := c.newJob(len(flights)+1, p.owner)
	for i, f := range flights {
		f.job = job
		c.flights[p.src.Block(from+i).Key] = f
	}
	src := p.src
	read := p.read
	c.wg.Go(func() { c.finishFlights(job, src, read, from, flights) })
}

// finishFlights finishes the flights of the blocks from one on. What read does not give is loaded singly.
func (c *Cache) finishFlights(job *downloadJob, src BlockSource, read runReader, from int, flights []*flight) {
	read(job.ctx, src, from, from+len(flights), func(i int, data []byte) {
		c.finish(src.Block(i).Key, flights[i-from], NewBlock(data), nil)
		flights[i-from] = nil
	})
	for i, f := range flights {
		if f == nil {
			continue
		}
		c.wg.Go(func() {
			block, err := src.Load(job.ctx, from+i)
			c.finish(src.Block(from+i).Key, f, block, err)
		})
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	job.taskDone()
}
