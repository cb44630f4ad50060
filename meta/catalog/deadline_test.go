package catalog_test

import (
	"errors"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

func httpCatalog(t *testing.T) (*catalog.Catalog, func(string, catalog.CreateStream) catalog.StreamRow) {
	c := growingCatalog(t, releasedStore(t))
	return c, func(name string, want catalog.CreateStream) catalog.StreamRow {
		t.Helper()
		want.Name = meta.StreamName{Namespace: "logs", Name: name}
		row, _, err := c.Streams().Create(t.Context(), want)
		if err != nil {
			t.Fatal(err)
		}
		return row
	}
}

func wantDeadlines(t *testing.T, c *catalog.Catalog, want ...meta.Micros) {
	t.Helper()
	all, _, err := c.Deadlines().List(t.Context(), catalog.Deadline{}, 10)
	var got []meta.Micros
	for _, d := range all {
		got = append(got, d.At)
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("deadlines = %v, %v, want %v", got, err, want)
	}
}

func TestExpireComparesTheDeadlineAndTheIncarnation(t *testing.T) {
	c, create := httpCatalog(t)
	ctx, withTTL := t.Context(), catalog.CreateStream{Config: catalog.StreamConfig{TTL: time.Hour}}
	expire := func(row catalog.StreamRow, now meta.Micros, want error) {
		t.Helper()
		if _, err := c.Deadlines().Expire(ctx, row.Name, row.Incarnation, now); !errors.Is(err, want) {
			t.Errorf("Expire(%s, %d) = %v, want %v", row.Name, now, err, want)
		}
	}
	expire(create("plain", catalog.CreateStream{}), 1000, meta.ErrConflict)
	old, fixed := create("a/b", withTTL), create("c", catalog.CreateStream{Config: catalog.StreamConfig{ExpiresAt: 150}})
	expire(old, 1000, meta.ErrConflict) // Its TTL has not started.
	for _, to := range []meta.Micros{200, 100} {
		if at, err := c.Deadlines().Postpone(ctx, old, to); at != 200 || err != nil {
			t.Errorf("Postpone(%d) = %d, %v, want 200", to, at, err)
		}
	}
	wantDeadlines(t, c, 150, 200)
	expire(old, 199, meta.ErrConflict)
	expire(old, 200, nil)
	successor := create("a/b", withTTL)
	expire(old, 1000, meta.ErrDeleted)
	if _, err := c.Deadlines().Postpone(ctx, old, 300); !errors.Is(err, meta.ErrDeleted) {
		t.Errorf("Postpone of an expired stream = %v, want it deleted", err)
	}
	wantDeadlines(t, c, 0, 150)
	for _, row := range []catalog.StreamRow{successor, fixed} {
		if _, err := c.Streams().Delete(ctx, row.Name, 0); err != nil {
			t.Fatal(err)
		}
	}
	wantDeadlines(t, c)

	withTTL.Filling = true
	filling := create("d", withTTL)
	if _, err := c.Deadlines().Postpone(ctx, filling, 100); err != nil {
		t.Fatal(err)
	}
	expire(filling, 1000, meta.ErrConflict)
	if row := create("e", catalog.CreateStream{Filling: true, Config: fixed.Config}); row.Config.Expires() {
		t.Errorf("an undeleted stream keeps the deadline %d, which has passed", row.Config.ExpiresAt)
	}
}

func TestAClosedStreamCannotGrowOrBeReopenedByAnUpdate(t *testing.T) {
	c, create := httpCatalog(t)
	ctx, config := t.Context(), catalog.StreamConfig{ContentType: "text/plain", TTL: time.Hour}
	row := create("s", catalog.CreateStream{Config: config})
	if _, err := c.Streams().Grow(ctx, catalog.GrowStream{Name: row.Name, Shards: 2}); err != nil {
		t.Fatal(err)
	}
	row, err := c.Streams().NoteClosed(ctx, row)
	if err != nil || row.Config.Closed || row.Shards != 2 {
		t.Fatalf("NoteClosed after a growth = %+v, %v, want an open stream of two shards", row, err)
	}
	if _, err := c.Streams().NoteClosed(ctx, row); err != nil {
		t.Fatal(err)
	}
	config.Closed, config.RetentionRecords = true, 5
	if row, err = c.Streams().Update(ctx, row.Name, catalog.StreamConfig{RetentionRecords: 5}, 0); err != nil || !row.Config.Equal(config) {
		t.Errorf("settings after an update = %+v, %v, want %+v", row.Config, err, config)
	}
	if _, err := c.Streams().Grow(ctx, catalog.GrowStream{Name: row.Name, Shards: 3}); !errors.Is(err, meta.ErrInvalid) {
		t.Errorf("Grow of a closed stream = %v, want invalid", err)
	}
}

func TestHTTPSettingsAreValidated(t *testing.T) {
	for _, bad := range []catalog.StreamConfig{{TTL: -1}, {TTL: time.Microsecond}, {ExpiresAt: -1}, {ExpiresAt: 1 << 62}, {TTL: time.Hour, ExpiresAt: 1}, {ContentType: "a\r\nb"}} {
		if err := bad.Validate(); !errors.Is(err, meta.ErrInvalid) {
			t.Errorf("Validate(%+v) = %v, want invalid", bad, err)
		}
	}
	for _, config := range []catalog.StreamConfig{{TTL: time.Hour}, {ExpiresAt: 1}, {ContentType: "text/plain"}} {
		if err := (catalog.NamespaceConfig{Defaults: config}).Validate(); !errors.Is(err, meta.ErrInvalid) {
			t.Errorf("%+v as a namespace's defaults = %v, want invalid", config, err)
		}
	}
}

func TestImportingTheGoldenHTTPStreamsRestoresTheirDeadlines(t *testing.T) {
	var export catalog.Export
	for name, config := range map[string]catalog.StreamConfig{
		"closed":   {ContentType: "application/json", TTL: time.Hour, Closed: true},
		"deadline": {ExpiresAt: 1e15},
	} {
		want := catalog.StreamRow{Name: meta.StreamName{Namespace: "n", Name: name}, Incarnation: 7, Shards: 1, Created: 7, Request: "r", Config: config}
		row, err := catalog.DecodeStream(golden.File(t, 2, name+"_stream.json", catalog.EncodeStream(want)))
		if err != nil || !reflect.DeepEqual(row, want) {
			t.Fatalf("golden row = %+v (error %v), want %+v", row, err, want)
		}
		export.Streams = append(export.Streams, row)
	}
	kv := releasedStore(t)
	if c := reopen(t, kv, catalog.Options{}); errors.Join(c.Restore().Import(t.Context(), export), c.Restore().Import(t.Context(), export)) != nil {
		t.Fatal("importing the streams twice failed")
	}
	c := reopen(t, kv, catalog.Options{})
	wantDeadlines(t, c, 0, 1e15)
}
