package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// corruptLeader flips a bit of an unarchived record in the log of a running leader. The
// record must still reach the bucket, and the replica must be rebuilt without an operator.
func (s *Stage) corruptLeader(ctx context.Context) error {
	p, err := s.probe(ctx, "corrupt/victim", &sdk.StreamSettings{SegmentAge: durationpb.New(time.Hour)})
	if err != nil {
		return err
	}
	for range 20 {
		if err := p.append(ctx, sdk.AckQuorum, 1000); err != nil {
			return err
		}
	}
	if err := errors.Join(awaitHealthy(ctx, p.client), s.rest(ctx)); err != nil {
		return err
	}
	d, err := p.client.DescribeShard(ctx, sdk.Shard{Stream: p.log.Stream})
	if err != nil {
		return err
	}
	flipped := 0
	for i := range s.Brokers {
		if cluster.Name(i) == d.GetLeader().GetBroker() {
			if flipped, err = flip(filepath.Join(s.Data(i), "wal"), p.value(s.random.IntN(p.count))); err != nil {
				return err
			}
		}
	}
	if flipped == 0 {
		return fmt.Errorf("the record to corrupt is not in the log of %s", d.GetLeader().GetBroker())
	}
	if err := p.append(ctx, sdk.AckArchive, 0); err != nil {
		return fmt.Errorf("archiving past the corrupt record: %w", err)
	}
	return errors.Join(awaitHealthy(ctx, p.client), s.whole(ctx))
}

// flip changes one bit in each place where the files of a directory hold a text, and counts the places.
func flip(dir, text string) (flipped int, err error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return 0, err
	}
	for _, file := range files {
		path := filepath.Join(dir, file.Name())
		data, err := os.ReadFile(path)
		if errors.Is(err, os.ErrNotExist) {
			continue // the broker has recycled it
		} else if err != nil {
			return flipped, err
		}
		at := bytes.Index(data, []byte(text))
		if at < 0 {
			continue
		}
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return flipped, err
		}
		_, err = f.WriteAt([]byte{data[at] ^ 1}, int64(at))
		if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
			return flipped, err
		}
		flipped++
	}
	return flipped, nil
}
