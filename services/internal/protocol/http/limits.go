package http

import (
	"time"

	"github.com/varve-io/varve/sdk/batch"
)

// The limits that clients can meet. services/docs/limits.md lists them.
const (
	maxBody     = batch.MaxBatch
	maxMessages = batch.MaxCount // In one JSON array.
	// maxDiscarded is how much of a body that is too large is read, so that its sender gets the
	// response instead of a reset connection.
	maxDiscarded = 32 << 20
	// maxNumber is the largest number in a header: the largest integer that JavaScript holds exactly.
	maxNumber = 1<<53 - 1
	maxTTL    = 100 * 365 * 24 * time.Hour

	uploadLimit = time.Minute // For each writeStep of a request's body to arrive.
	writeLimit  = time.Minute // For a client to accept each writeStep of a response.
	// revokedGrace is how long a stalled client keeps its connection after its credential has ended.
	revokedGrace = time.Second

	longPollWait  = 20 * time.Second // For records.
	longPollLimit = 24 * time.Second // For the whole request, whatever it waits for.
	heartbeat     = 15 * time.Second

	// A request waits for a new leader for requestPatience, and an open SSE response for livePatience.
	requestPatience = 15 * time.Second
	livePatience    = time.Minute
	// readPause is the least time between two reads of a live reader that bring nothing new.
	readPause = 250 * time.Millisecond

	// A reader waits for memory for memoryPatience, and looks for it every memoryPoll.
	memoryPatience, memoryPoll = 2 * time.Second, 20 * time.Millisecond
	// writeStep is the unit in which a client's progress is noted.
	writeStep = 32 << 10

	// A chunk takes further pages until it has chunkBytes or chunkPages.
	chunkBytes = 256 << 10
	chunkPages = 4

	// A fanout keeps its newest chunk, and older ones up to fanoutBytes, for about fanoutWait. That is also
	// how long it waits at the tail before it reads again.
	fanoutBytes = 1 << 20
	fanoutWait  = 5 * time.Second
	// fanoutReadLimit ends a read that was forwarded to a leader that no longer answers.
	fanoutReadLimit = fanoutWait + 10*time.Second
)
