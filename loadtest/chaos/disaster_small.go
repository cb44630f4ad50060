package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/testkit/front"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

const (
	smallNamespace = namespace + "-small"
	// largeRecord is the --shared-below of a disaster's clusters. A record above it gets a segment.
	largeRecord = 64 << 10
	// The first of the small streams get only large records, and the next ones both kinds in turn.
	largeStreams, mixedStreams = 2, 4
	// smallRequests is how many small streams are used at once.
	smallRequests = 128
)

// archivedStream is what one stream must hold. Every record was acknowledged as archived.
type archivedStream struct {
	incarnation uint64 // 0 if it is deleted
	start       uint64
	values      []string // from offset 0
}

// archivedStreams are streams that get one record at a time, so that their records share packs.
type archivedStreams []archivedStream

func smallName(i int) string { return fmt.Sprintf("%s/s%05d", smallNamespace, i) }

// each calls f for every stream, and returns the first error.
func (all archivedStreams) each(ctx context.Context, f func(ctx context.Context, i int, s *archivedStream) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(smallRequests)
	for i := range all {
		group.Go(func() error {
			if err := f(ctx, i, &all[i]); err != nil {
				return fmt.Errorf("%s: %w", smallName(i), err)
			}
			return nil
		})
	}
	return group.Wait()
}

// write appends a record to every stream, after creating those that do not exist.
func (all archivedStreams) write(ctx context.Context, c *sdk.Client, label string) error {
	if _, err := c.CreateNamespace(ctx, smallNamespace, nil, ""); err != nil && !errors.Is(err, sdk.ErrExists) {
		return err
	}
	return all.each(ctx, func(ctx context.Context, i int, s *archivedStream) error {
		if s.incarnation == 0 {
			made, err := c.CreateStream(ctx, smallName(i), sdk.CreateOptions{Shards: 1})
			if err != nil {
				return err
			}
			*s = archivedStream{incarnation: made.GetIncarnation()}
		}
		value := fmt.Sprintf("%s of stream %d.", label, i)
		if i < largeStreams || i < largeStreams+mixedStreams && (i+len(s.values))%2 == 0 {
			value += strings.Repeat("x", 2*largeRecord)
		}
		s.values = append(s.values, value)
		_, err := c.Append(ctx, smallName(i), []sdk.Record{{Value: []byte(value)}}, sdk.AppendOptions{Idempotent: true, Ack: sdk.AckArchive})
		return err
	})
}

// disturb trims a tenth of the streams and deletes a fiftieth. Each turn chooses other ones.
func (all archivedStreams) disturb(ctx context.Context, c *sdk.Client, turn int) error {
	return all.each(ctx, func(ctx context.Context, i int, s *archivedStream) (err error) {
		switch {
		case s.incarnation == 0:
		case i%50 == 20+turn:
			_, err = c.DeleteStream(ctx, smallName(i), s.incarnation)
			*s = archivedStream{}
		case i%10 == 3+turn:
			// The archived record after the trim takes the new start offset to the bucket.
			s.start = uint64(len(s.values))
			if _, err = c.Trim(ctx, sdk.Shard{Stream: smallName(i), Incarnation: s.incarnation}, s.start); err == nil {
				s.values = append(s.values, "after the trim")
				_, err = c.Append(ctx, smallName(i), []sdk.Record{{Value: []byte("after the trim")}}, sdk.AppendOptions{Idempotent: true, Ack: sdk.AckArchive})
			}
		}
		return err
	})
}

// pollute appends to a cluster whose bucket was taken over. No restore may bring these records back.
func (all archivedStreams) pollute(ctx context.Context, c *sdk.Client) error {
	return all.each(ctx, func(ctx context.Context, i int, s *archivedStream) (err error) {
		if s.incarnation != 0 && i%4 == 0 {
			_, err = c.Append(ctx, smallName(i), []sdk.Record{{Value: []byte("discarded")}}, sdk.AppendOptions{Idempotent: true})
		}
		return err
	})
}

// backTo returns the streams of an earlier time, except those that were deleted since.
func (all archivedStreams) backTo(earlier archivedStreams) archivedStreams {
	out := slices.Clone(earlier)
	for i := range out {
		if out[i].incarnation != all[i].incarnation {
			out[i] = archivedStream{}
		}
	}
	return out
}

// verify reads every stream.
func (all archivedStreams) verify(ctx context.Context, c *sdk.Client) error {
	return all.each(ctx, func(ctx context.Context, i int, s *archivedStream) error {
		if s.incarnation == 0 {
			_, err := c.GetStream(ctx, smallName(i))
			if errors.Is(err, sdk.ErrNotFound) || errors.Is(err, sdk.ErrStreamDeleted) {
				return nil
			}
			return errors.Join(errors.New("it was deleted, and must not be found"), err)
		}
		reads, err := cluster.ReadAll(ctx, c, smallName(i))
		if err != nil {
			return err
		}
		got, want := reads[0].Records, s.values[s.start:]
		if reads[0].Log.Incarnation != s.incarnation || len(got) != len(want) {
			return fmt.Errorf("incarnation %d has %d records, want incarnation %d with %d", reads[0].Log.Incarnation, len(got), s.incarnation, len(want))
		}
		for n, r := range got {
			if offset := s.start + uint64(n); r.Offset != offset || r.Value != want[n] {
				return fmt.Errorf("got %.40q at offset %d, want %.40q at offset %d", r.Value, r.Offset, want[n], offset)
			}
		}
		return nil
	})
}

// awaitDelete gives a cluster a segment to delete, and waits until it sends such a request.
// Other garbage is collected at times that the run does not control.
func awaitDelete(ctx context.Context, c *sdk.Client, f *front.Front) error {
	const name = smallNamespace + "/scrap"
	ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	begin := time.Now()
	made, err := c.CreateStream(ctx, name, sdk.CreateOptions{Shards: 1})
	if err == nil {
		_, err = c.Append(ctx, name, []sdk.Record{{Value: make([]byte, 2*largeRecord)}}, sdk.AppendOptions{Idempotent: true, Ack: sdk.AckArchive})
	}
	if err == nil {
		_, err = c.DeleteStream(ctx, name, made.GetIncarnation())
	}
	for err == nil && len(deletes(f.Between(begin, time.Now()))) == 0 {
		err = cluster.Sleep(ctx, 100*time.Millisecond)
	}
	if err != nil {
		return fmt.Errorf("waiting for the purge of %s: %w", name, err)
	}
	return nil
}

// fillSmall writes to the small streams twice, and trims and deletes some in between.
func (d *disaster) fillSmall(ctx context.Context, label string, turn int) error {
	c := d.load.client
	if err := errors.Join(d.archived.write(ctx, c, label), d.archived.disturb(ctx, c, turn)); err != nil {
		return err
	}
	return errors.Join(d.archived.write(ctx, c, label+" again"), d.archived.disturb(ctx, c, turn+2))
}

// checkSmall checks the small streams of the present cluster.
func (d *disaster) checkSmall(ctx context.Context) {
	d.expect(d.archived.verify(ctx, d.load.client), "%d streams of few records, %d of them with large ones, have what was archived; none that was deleted is back",
		len(d.archived), largeStreams+mixedStreams)
}
