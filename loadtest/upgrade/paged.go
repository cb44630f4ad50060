package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
)

// pagedStreams is enough for several pages. One of them has a record, and one is deleted.
const pagedStreams = 500

// checkPagedCatalog has the release pack the rows of its streams into pages. This tree must open and restore them.
func checkPagedCatalog(ctx context.Context, b builds, dir string) error {
	s, err := newSingle(b, dir)
	if err != nil {
		return err
	}
	var listed string
	err = s.serve(ctx, b.old, killed, func(c cli) error {
		if err := s.createPagedStreams(ctx, c); err != nil {
			return err
		}
		if err := s.awaitPages(ctx); err != nil {
			return err
		}
		r := c.view(ctx, "stream list many --json")
		listed = r.out
		return errors.Join(r.failure(), c.all(ctx, "snapshot create"))
	})
	if err != nil {
		return fmt.Errorf("writing with the release: %w", err)
	}
	verify := func(c cli) error {
		r := c.view(ctx, "stream list many --json")
		return errors.Join(r.failure(), sameValues(listed, r.out, []string{"bytes", "revision"}),
			c.expectAll(ctx, "read "+manyName(10)+` -> ^record\n$`, "!read "+manyName(11)+" -> deleted"))
	}
	restored, err := s.restoreCopy(ctx, b.head, "restored")
	if err != nil {
		return err
	}
	if err := restored.serve(ctx, b.head, killed, verify); err != nil {
		return fmt.Errorf("after a restore: %w", err)
	}
	return s.upgradeAndRollBack(ctx, b, verify)
}

func (s single) createPagedStreams(ctx context.Context, c cli) (err error) {
	client, err := cluster.Dial(s.address)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	if err := c.all(ctx, "namespace create many"); err != nil {
		return err
	}
	for i := range pagedStreams {
		if _, err := client.CreateStream(ctx, manyName(i)); err != nil {
			return err
		}
	}
	return c.all(ctx, "record | append "+manyName(10)+" --ack archive", "stream delete "+manyName(11)+" --yes")
}

// awaitPages waits until the rows of the streams are packed, which takes a minute. The pages that are written before
// that only record deleted keys.
func (s single) awaitPages(ctx context.Context) error {
	if err := cluster.Sleep(ctx, 45*time.Second); err != nil {
		return err
	}
	for before := pagesWritten(ctx, s.address); pagesWritten(ctx, s.address) <= before; {
		if err := cluster.Sleep(ctx, time.Second); err != nil {
			return fmt.Errorf("waiting for the pages of the streams: %w", err)
		}
	}
	return cluster.Sleep(ctx, 10*time.Second) // The last rows may belong to the next round, which is 5 seconds later.
}
