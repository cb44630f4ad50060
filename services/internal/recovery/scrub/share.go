package scrub

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

// Every segment and slice has a fixed turn in a cycle of 30 days. The verification of a snapshot reads those whose
// turn has come since the snapshot before it, so the share follows any schedule and needs no state of its own.

const (
	readCycle = meta.Micros(30 * 24 * time.Hour / time.Microsecond)
	oneDay    = readCycle / 30
	// dailyReadBytes bounds what is read for one day or more, and a shorter period gets its part of that.
	dailyReadBytes = 32 << 30
	// minPieceBytes is what a smaller piece counts as, which bounds the number of requests.
	minPieceBytes = 1 << 20
	maxPieces     = dailyReadBytes / minPieceBytes
	parallelReads = 4
)

// share collects the pieces whose turn lies after one time, up to another.
type share struct {
	after, until meta.Micros

	mu      sync.Mutex
	offered int
	pieces  []tiering.Piece // A random choice, if there are more than maxPieces.
}

// newShare returns the share of a snapshot. It is empty for the first snapshot, and for one that is verified again.
func newShare(kept []catalog.CheckedSnapshot, index int, last catalog.Verified) *share {
	s := &share{after: last.Created, until: kept[index].Created}
	if index > 0 {
		s.after = max(s.after, kept[index-1].Created)
	}
	if s.after == 0 || kept[index].Checked {
		s.after = s.until
	}
	return s
}

// includes reports whether a piece has its turn. That does not depend on its object, which the compactor may replace.
func (s *share) includes(p tiering.Piece) bool {
	digest := sha256.Sum256(fmt.Appendf(nil, "%s %d", p.Shard, p.First()))
	turn := meta.Micros(binary.BigEndian.Uint64(digest[:]) % uint64(readCycle))
	wait := (turn + readCycle - s.after%readCycle) % readCycle
	return wait < s.until-s.after
}

// offer is safe for concurrent use.
func (s *share) offer(p tiering.Piece) {
	if !s.includes(p) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.offered++
	if len(s.pieces) < maxPieces {
		s.pieces = append(s.pieces, p)
	} else if i := rand.IntN(s.offered); i < maxPieces {
		s.pieces[i] = p
	}
}

// withinBudget returns the pieces to read. The choice is random, so that no shard is left out in every cycle.
func (s *share) withinBudget() []tiering.Piece {
	rand.Shuffle(len(s.pieces), func(i, j int) { s.pieces[i], s.pieces[j] = s.pieces[j], s.pieces[i] })
	days := float64(min(s.until-s.after, oneDay)) / float64(oneDay)
	left := int64(days * dailyReadBytes)
	for i, p := range s.pieces {
		if left <= 0 {
			return s.pieces[:i]
		}
		left -= max(p.Size(), minPieceBytes)
	}
	return s.pieces
}

// readShare has the shard of each corrupt piece examined. A piece that cannot be read waits for its next turn,
// because a repeated verification would read all others again.
func (s *Scrubber) readShare(ctx context.Context, due *share) {
	salvager := tiering.NewSalvager(s.opts.Store)
	defer salvager.Close()
	var reads errgroup.Group
	reads.SetLimit(parallelReads)
	for _, p := range due.withinBudget() {
		if ctx.Err() != nil {
			break
		}
		reads.Go(func() error { return s.readPiece(ctx, salvager, p) })
	}
	err := reads.Wait()
	if err == nil || errors.Is(ctx.Err(), context.Canceled) {
		return
	}
	s.failures.Inc()
	s.opts.Logger.Warn("some archived records could not be read for their periodic check", "error", err)
}

func (s *Scrubber) readPiece(ctx context.Context, salvager *tiering.Salvager, p tiering.Piece) error {
	corrupt, err := salvager.IsCorrupt(ctx, p)
	if err != nil {
		return fmt.Errorf("object %s: %w", p.Key(), err)
	}
	if !corrupt {
		return nil
	}
	why := fmt.Sprintf("object %s is damaged", p.Key())
	return s.opts.Catalog.Damage().Note(ctx, catalog.Damage{Shard: p.Shard, Offset: p.First(), State: catalog.DamageSuspected, Why: why})
}
