package queueapi

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"hash/crc32"
	"strconv"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/feature/feed"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

// This file gives jobs their ids. Workers and receivers store them to recognize a repeated job, so an id must never change.

const (
	idPrefix = "msg_"
	idBytes  = 16
	idLength = len(idPrefix) + 2*idBytes
)

// setIDs sets the ids of jobs in a stream with the given settings.
func setIDs(q queue.Ref, config *catalog.StreamConfig, jobs []Delivery) {
	buffer := make([]byte, 0, 256)
	var ids strings.Builder // All ids share its memory.
	ids.Grow(len(jobs) * idLength)
	for i := range jobs {
		r := &jobs[i].Record
		// Only a feed's records are known to be copies, because any producer can set their headers.
		isCopy := config.IsFeed() && feed.HasIdentity(&r.Record)
		sum := sha256.Sum256(appendIdentity(buffer, firstQueue(q, config.Ancestors, isCopy, r), isCopy, r))
		var text [2 * idBytes]byte
		hex.Encode(text[:], sum[:idBytes])
		ids.WriteString(idPrefix)
		ids.Write(text[:])
		jobs[i].ID = ids.String()[i*idLength:]
	}
}

// firstQueue returns the queue as it was named when a record was appended, before any undelete. An undeleted feed
// copies some records again, so all copies count as records of the first feed.
func firstQueue(q queue.Ref, ancestors []catalog.Ancestor, isCopy bool, r *queue.Record) queue.Ref {
	for _, a := range ancestors {
		if isCopy || r.AppendTime < a.Until {
			return queue.Ref{Stream: a.Stream(), Incarnation: a.Incarnation, Group: q.Group}
		}
	}
	return q
}

// appendIdentity appends what tells a job from all others. After a restore another record may
// have the same offset, but has a later append time. The checksum covers a clock that is behind, which repeats append times.
func appendIdentity(b []byte, q queue.Ref, isCopy bool, r *queue.Record) []byte {
	b = append(append(b, q.Stream.Namespace...), '/')
	b = append(append(b, q.Stream.Name...), 0)
	b = append(append(b, q.Group...), 0)
	if isCopy {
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
	if len(jobs) == 0 {
		return nil
	}
	stream, err := c.broker.Streams().GetHeld(ctx, q.Stream, q.Incarnation)
	if err == nil {
		setIDs(q, &stream.Config, jobs)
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
