package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// checkTimelines has the release rewind a shard by a restore, and write other records at the same offsets.
// Only the shard's timeline then tells which earlier positions are valid. This tree reads it from the
// catalog, from the journal and from a snapshot.
func checkTimelines(ctx context.Context, b builds, dir string) error {
	s, err := newSingle(b, dir)
	if err != nil {
		return err
	}
	var kept, discarded sdk.Position
	err = s.serve(ctx, b.old, stopped, func(c cli) (err error) {
		if err := c.all(ctx, "namespace create app", "stream create app/s", "a b | append app/s", "snapshot create"); err != nil {
			return err
		}
		if _, kept, err = s.read(ctx, "app/s", sdk.FromStart()); err != nil {
			return err
		}
		if err := c.all(ctx, "c | append app/s --ack archive"); err != nil {
			return err
		}
		_, discarded, err = s.read(ctx, "app/s", sdk.FromStart())
		return err
	})
	if err != nil {
		return fmt.Errorf("writing with the release: %w", err)
	}
	if s, err = s.restoreCopy(ctx, b.old, "rewound", "--snapshot=1-1"); err != nil {
		return err
	}
	err = s.serve(ctx, b.old, stopped, func(c cli) error {
		return c.all(ctx, "x y | append app/s", "snapshot create", "token create late --scope read:app")
	})
	if err != nil {
		return fmt.Errorf("writing with the release after its restore: %w", err)
	}
	fromJournal, journalErr := s.restoreCopy(ctx, b.head, "journal")
	fromSnapshot, snapshotErr := s.restoreCopy(ctx, b.head, "snapshot", "--snapshot=2-1")
	if err := errors.Join(journalErr, snapshotErr); err != nil {
		return err
	}
	verify := func(cli) error {
		values, _, err := s.read(ctx, "app/s", sdk.FromPositions(kept))
		return errors.Join(err, equal("records after the cut", values, "xy"), s.refusesRead(ctx, "app/s", discarded, sdk.ErrRewound))
	}
	if err := s.upgradeAndRollBack(ctx, b, verify); err != nil {
		return err
	}
	if err := fromSnapshot.serve(ctx, b.head, killed, verify); err != nil {
		return fmt.Errorf("after a restore of the snapshot: %w", err)
	}
	return fromJournal.serve(ctx, b.head, killed, func(c cli) error {
		return errors.Join(verify(c), c.all(ctx, "token describe late")) // No snapshot has this token.
	})
}

// read returns the joined values of a stream with one shard, and the position after them.
func (s single) read(ctx context.Context, stream string, from sdk.ReadOption) (values string, next sdk.Position, _ error) {
	ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	client, err := cluster.Dial(s.address)
	if err != nil {
		return "", next, err
	}
	defer func() { _ = client.Close() }() // Nothing is queued.
	for r, err := range client.Read(ctx, stream, from) {
		if err != nil {
			return values, next, err
		}
		values += string(r.Value)
		next = r.NextPosition()
	}
	return values, next, nil
}

func (s single) refusesRead(ctx context.Context, stream string, at sdk.Position, want error) error {
	if _, _, err := s.read(ctx, stream, sdk.FromPositions(at)); !errors.Is(err, want) {
		return fmt.Errorf("reading %s from %+v: error %v, want %v", stream, at, err, want)
	}
	return nil
}
