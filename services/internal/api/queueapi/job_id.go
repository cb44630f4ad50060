package queueapi

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"hash/crc32"
	"strconv"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/feed"
	"github.com/varve-io/varve/services/internal/queue"
)

// This file gives jobs their ids. Workers and receivers store them to recognize a repeated job, so an id must never change.

const (
	idPrefix = "msg_"
	idBytes  = 16
	idLength = len(idPrefix) + 2*idBytes
)

// setIDs sets the ids of jobs. Only a feed's records are known to be copies, because any producer can set their headers.
func setIDs(q queue.Ref, isFeed bool, jobs []Delivery) {
	if len(jobs) == 0 {
		return
	}
	prefix := append(make([]byte, 0, 256), q.Stream.String()+"\x00"+q.Group+"\x00"...)
	var ids strings.Builder // All ids share its memory.
	ids.Grow(len(jobs) * idLength)
	for i := range jobs {
		sum := sha256.Sum256(appendIdentity(prefix, q, isFeed, &jobs[i].Record))
		var text [2 * idBytes]byte
		hex.Encode(text[:], sum[:idBytes])
		ids.WriteString(idPrefix)
		ids.Write(text[:])
		jobs[i].ID = ids.String()[i*idLength:]
	}
}

// appendIdentity appends what tells a record from all others of a stream's name. After a restore another record may
// have the same offset, but has a later append time. The checksum covers a clock that is behind, which repeats append times.
func appendIdentity(b []byte, q queue.Ref, isFeed bool, r *queue.Record) []byte {
	if isFeed && feed.HasIdentity(&r.Record) {
		return feed.AppendIdentity(b, &r.Record)
	}
	content := crc32.Update(crc32.ChecksumIEEE(r.Key), crc32.IEEETable, r.Value)
	b = strconv.AppendUint(b, uint64(q.Incarnation), 10)
	for _, n := range [...]int64{int64(r.Shard), r.Offset, int64(r.AppendTime), int64(content)} {
		b = strconv.AppendInt(append(b, ' '), n, 10)
	}
	return b
}

// identify is setIDs for jobs that were just leased. If it fails, it has given them back.
func (c *state) identify(ctx context.Context, q queue.Ref, jobs []Delivery) error {
	isFeed, err := c.hasCopies(ctx, q, jobs)
	if err == nil {
		setIDs(q, isFeed, jobs)
		return nil
	}
	release := queue.Settlement{Action: queue.Release}
	for i := range jobs {
		release.Receipts = append(release.Receipts, jobs[i].Receipt)
	}
	q.Shards = meta.ShardLimit
	c.queues.Settle(ctx, q, release) // If this fails too, the leases expire.
	return err
}

// hasCopies reports whether some jobs are copies in a feed. Those of other streams rarely need a look at the catalog.
func (c *state) hasCopies(ctx context.Context, q queue.Ref, jobs []Delivery) (bool, error) {
	for i := range jobs {
		if feed.HasIdentity(&jobs[i].Record.Record) {
			stream, err := c.broker.Streams().GetHeld(ctx, q.Stream, q.Incarnation)
			return stream.Config.IsFeed(), err
		}
	}
	return false, nil
}
