package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// Of manyStreams, one in writtenEvery has a record, and the one after it is deleted.
const manyStreams, writtenEvery = 100_000, 100

// paging is three brokers with many streams, whose rows are packed into pages for the first time.
type paging struct {
	*cluster.Cluster
	load         *load
	client       *sdk.Client
	incarnations [manyStreams]uint64
}

func manyName(i int) string { return fmt.Sprintf("many/%.12x", sha256.Sum256(fmt.Append(nil, i))) }

func isDeleted(i int) bool { return i%writtenEvery == 1 }

func checkPages(ctx context.Context, b builds, dir string) (err error) {
	c, err := cluster.New(ctx, cluster.Plain(b.old, dir, 3, "--auto-create", "--hibernate-after=20s", allowPushes))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := c.Start(ctx); err != nil {
		return err
	}
	p := &paging{Cluster: c}
	if p.client, err = cluster.Dial(c.Servers); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.client.Close()) }()
	if err := eachOfMany(ctx, p.create); err != nil {
		return fmt.Errorf("the release creates the streams: %w", err)
	}
	if err := restartWith(ctx, b.head, c, c.Brokers); err != nil {
		return err
	}
	if p.load, err = startLoad(ctx, c.Servers); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.load.close()) }()
	if err := p.killDuringPacking(ctx); err != nil {
		return err
	}
	return errors.Join(p.verify(ctx), p.load.verify(ctx))
}

func eachOfMany(ctx context.Context, do func(context.Context, int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(64)
	for i := 0; i < manyStreams && ctx.Err() == nil; i++ {
		group.Go(func() error { return do(ctx, i) })
	}
	return group.Wait()
}

func (p *paging) create(ctx context.Context, i int) error {
	stream, err := p.client.CreateStream(ctx, manyName(i), sdk.CreateOptions{TTL: 24 * time.Hour})
	if err != nil {
		return err
	}
	p.incarnations[i] = stream.GetIncarnation()
	switch {
	case i%writtenEvery == 0:
		_, err = p.client.Append(ctx, manyName(i), []sdk.Record{{Value: []byte(manyName(i))}})
	case isDeleted(i):
		_, err = p.client.DeleteStream(ctx, manyName(i), 0)
	}
	return err
}

// killDuringPacking kills the controller when it has written a part of the pages, and waits until the rest is written.
func (p *paging) killDuringPacking(ctx context.Context) error {
	const somePages = 300 // The streams fill about 2,000.
	var victim *cluster.Broker
	for victim == nil {
		for _, b := range p.Brokers {
			if pagesWritten(ctx, b.Options.Address) >= somePages {
				victim = b
			}
		}
		if err := cluster.Sleep(ctx, 100*time.Millisecond); err != nil {
			return fmt.Errorf("waiting for the first pages: %w", err)
		}
	}
	victim.Kill()
	if err := p.load.advances(ctx); err != nil {
		return err
	}
	victim.Start()
	if err := p.Serving(ctx); err != nil {
		return err
	}
	for written, before := 0, -1; written < somePages || written > before+50; {
		if err := cluster.Sleep(ctx, 10*time.Second); err != nil {
			return fmt.Errorf("%d pages were written after the kill, want at least %d: %w", written, somePages, err)
		}
		before, written = written, 0
		for _, b := range p.Brokers {
			written += pagesWritten(ctx, b.Options.Address)
		}
	}
	return nil
}

// pagesWritten returns 0 if the broker does not answer.
func pagesWritten(ctx context.Context, address string) int {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/metrics", nil)
	if err != nil {
		return 0
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0
	}
	defer func() { _ = response.Body.Close() }()
	text, _ := io.ReadAll(response.Body)
	_, rest, _ := strings.Cut(string(text), "\nvarve_catalog_pages_written_total ")
	line, _, _ := strings.Cut(rest, "\n")
	pages, _ := strconv.Atoi(line)
	return pages
}

// verify checks every name and incarnation, the records, and the tombstones.
func (p *paging) verify(ctx context.Context) error {
	listed := map[string]uint64{}
	for stream, err := range p.client.Streams(ctx, "many", "") {
		if err != nil {
			return err
		}
		listed[stream.GetName()] = stream.GetIncarnation()
	}
	if err := equal("the listed streams", len(listed), manyStreams-manyStreams/writtenEvery); err != nil {
		return err
	}
	return eachOfMany(ctx, func(ctx context.Context, i int) error {
		name := manyName(i)
		if isDeleted(i) {
			if _, err := p.client.GetStream(ctx, name); !errors.Is(err, sdk.ErrStreamDeleted) {
				return errors.Join(fmt.Errorf("%s is not reported as deleted", name), err)
			}
			return nil
		}
		if err := equal("the incarnation of "+name, listed[name], p.incarnations[i]); err != nil || i%writtenEvery != 0 {
			return err
		}
		records, err := cluster.ReadAll(ctx, p.client, name)
		if err != nil {
			return err
		}
		return equal("the records of "+name, len(records), 1)
	})
}
