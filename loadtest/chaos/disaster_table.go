package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/sdk"
)

const restoredTable = namespace + "/table"

// fillTable creates a table, deletes it and creates it again while a broker is down. Both
// incarnations reach the bucket. It returns a version of the deleted one.
func (d *disaster) fillTable(ctx context.Context, c *Cluster) (old sdk.Version, err error) {
	client := d.load.client
	fill := func(key string, count int64) (sdk.Version, error) {
		table, err := client.CreateTable(ctx, restoredTable)
		if err != nil {
			return "", err
		}
		version, putErr := table.Put(ctx, "shared", []byte(key))
		_, addErr := table.Add(ctx, "counter", count, sdk.RequestID(key))
		// The archive then has all earlier records too.
		_, err = client.Append(ctx, restoredTable, []sdk.Record{{Key: []byte(key), Value: []byte("only")}}, sdk.AppendOptions{Idempotent: true, Ack: sdk.AckArchive})
		return version, errors.Join(putErr, addErr, err)
	}
	if old, err = fill("old", 100); err != nil {
		return "", err
	}
	stream, err := client.GetStream(ctx, restoredTable)
	if err != nil {
		return "", err
	}
	down := c.Brokers[d.random.IntN(len(c.Brokers))]
	down.Kill()
	if _, err = client.DeleteStream(ctx, restoredTable, stream.GetIncarnation()); err == nil {
		_, err = fill("new", 7)
	}
	down.Start()
	if err == nil {
		stream, err = client.GetStream(ctx, restoredTable)
		d.load.table = check.Log{Stream: restoredTable, Incarnation: stream.GetIncarnation()}
	}
	return old, errors.Join(err, c.Serving(ctx))
}

// checkTable checks that a restored table has its own keys and nothing of the deleted one.
func (d *disaster) checkTable(ctx context.Context) {
	d.expect(func() error {
		table, err := d.load.client.Table(ctx, restoredTable)
		if err != nil {
			return err
		}
		if _, err := table.Put(ctx, "shared", nil, sdk.IfVersion(d.oldVersion)); !errors.Is(err, sdk.ErrVersionMismatch) {
			return fmt.Errorf("a put with a version of the deleted table: got %v, want a version mismatch", err)
		}
		var got []string
		for e, err := range table.List(ctx, "") {
			if err != nil {
				return err
			}
			got = append(got, e.Key+"="+string(e.Value))
		}
		if want := []string{"counter=7", "new=only", "shared=new"}; !slices.Equal(got, want) {
			return fmt.Errorf("it holds %q, want %q", got, want)
		}
		return nil
	}(), "the table has its keys and its counter, and no key or version of the deleted table of its name")
}
