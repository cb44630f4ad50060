package catalog_test

import (
	"errors"
	"maps"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

func TestNoDefaultOverridesAnUnlimitedRetention(t *testing.T) {
	type config = catalog.StreamConfig
	limits := config{RetentionAge: time.Hour, RetentionBytes: 1 << 30, RetentionRecords: 5}
	for _, tc := range []struct{ own, want config }{
		{config{}, limits},
		{config{UnlimitedAge: true}, config{UnlimitedAge: true, RetentionBytes: 1 << 30}},
		{config{UnlimitedBytes: true}, config{UnlimitedBytes: true, RetentionAge: time.Hour}},
		{config{UnlimitedAge: true, UnlimitedBytes: true}, config{UnlimitedAge: true, UnlimitedBytes: true}},
		{config{UnlimitedAge: true, RetentionRecords: 9}, config{UnlimitedAge: true, RetentionBytes: 1 << 30, RetentionRecords: 9}},
	} {
		if got := tc.own.Over(limits).Over(limits); !got.Equal(tc.want) {
			t.Errorf("effective settings of %+v = %+v, want %+v", tc.own, got, tc.want)
		}
	}
}

func TestTheBatchLimitAndTheValueLimitAdmitEachOther(t *testing.T) {
	type config = catalog.StreamConfig
	server := config{MaxRecordBytes: 1 << 20}
	for _, tc := range []struct {
		own, namespace config
		batch, value   int
	}{
		{config{}, config{}, 1048588, 1 << 20},
		{config{}, config{MaxRecordBytes: 1 << 10}, 1048588, 1 << 10},
		{config{}, config{MaxRecordBytes: 2 << 20}, 2 << 20, 2 << 20},
		{config{MaxBatchBytes: 500}, config{}, 500, 1 << 20},
		{config{MaxBatchBytes: 3 << 20}, config{}, 3 << 20, 3 << 20},
		{config{MaxBatchBytes: 3 << 20, MaxRecordBytes: 1 << 10}, config{}, 3 << 20, 1 << 10},
	} {
		got := tc.own.Over(tc.namespace).Over(server)
		if got.BatchLimit() != tc.batch || int(got.MaxRecordBytes) != tc.value {
			t.Errorf("%+v in namespace %+v: limits %d and %d, want %d and %d", tc.own, tc.namespace, got.BatchLimit(), got.MaxRecordBytes, tc.batch, tc.value)
		}
	}
}

func TestInvalidTopicSettingsAreRefused(t *testing.T) {
	for _, c := range []catalog.StreamConfig{
		{UnlimitedAge: true, RetentionAge: time.Hour},
		{UnlimitedBytes: true, RetentionBytes: 1 << 20},
		{MaxBatchBytes: -1},
		{MaxBatchBytes: 16<<20 + 1},
		{Properties: catalog.Properties{"a": strings.Repeat("x", 4096)}},
	} {
		if err := c.Validate(); !errors.Is(err, meta.ErrInvalid) {
			t.Errorf("validating %+v: error = %v, want invalid", c, err)
		}
	}
}

func TestTopicSettingsAreStoredAtLevel2(t *testing.T) {
	for _, config := range []catalog.StreamConfig{{UnlimitedAge: true}, {UnlimitedBytes: true}, {MaxBatchBytes: 100}, {Properties: catalog.Properties{"a": "b"}}} {
		ctx, c := t.Context(), reopen(t, releasedStore(t), catalog.Options{})
		plain, topic := meta.StreamName{Namespace: "n", Name: "s"}, meta.StreamName{Namespace: "n", Name: "t"}
		if _, err := c.Namespaces().Create(ctx, "n", catalog.NamespaceConfig{}, ""); err != nil {
			t.Fatal(err)
		}
		if _, _, err := c.Streams().Create(ctx, catalog.CreateStream{Name: plain}); err != nil {
			t.Fatal(err)
		}
		store := func() (createErr, updateErr error) {
			_, _, createErr = c.Streams().Create(ctx, catalog.CreateStream{Name: topic, Config: config})
			_, updateErr = c.Streams().Update(ctx, plain, config, 0)
			return createErr, updateErr
		}
		if err := errors.Join(store()); err != nil {
			t.Fatal(err)
		}
		if row, err := c.Stream(ctx, topic); err != nil || !row.Config.Equal(config) || !strings.HasPrefix(string(catalog.EncodeStream(row)), `{"level":2,`) {
			t.Errorf("stored row = %s (error %v), want %+v at level 2", catalog.EncodeStream(row), err, config)
		}
		if _, err := c.Namespaces().Create(ctx, "m", catalog.NamespaceConfig{Defaults: config}, ""); !errors.Is(err, meta.ErrInvalid) {
			t.Errorf("%+v as a namespace's defaults: error = %v, want invalid", config, err)
		}
	}
}

func TestImportingTheGoldenTopic(t *testing.T) {
	want := catalog.StreamRow{
		Name: meta.StreamName{Namespace: "n", Name: "t"}, Incarnation: 7, Shards: 1, Created: 7, Request: "r",
		Config: catalog.StreamConfig{
			UnlimitedAge: true, UnlimitedBytes: true, MaxBatchBytes: 2 << 20,
			Properties: catalog.Properties{"retention.ms": "-1", "leader.replication.throttled.replicas": "0:1,1:2"},
		},
	}
	row, err := catalog.DecodeStream(golden.File(t, 2, "topic_stream.json", catalog.EncodeStream(want)))
	if err != nil || !reflect.DeepEqual(row, want) {
		t.Fatalf("golden row = %+v (error %v), want %+v", row, err, want)
	}
	kv := releasedStore(t)
	if err := reopen(t, kv, catalog.Options{}).Restore().Import(t.Context(), catalog.Export{Streams: []catalog.StreamRow{row}}); err != nil {
		t.Fatal(err)
	}
}

func TestStoredPropertiesMustBeCanonical(t *testing.T) {
	row := catalog.StreamRow{Name: name("a"), Incarnation: 1, Shards: 1}
	row.Config.Properties = catalog.Properties{"a": "2", "b": "1"}
	const canonical = "a=2&b=1"
	for _, text := range []string{canonical, "b=1&a=2", "a=1&a=2", "a=%zz"} {
		stored := strings.Replace(string(catalog.EncodeStream(row)), canonical, text, 1)
		_, err := catalog.DecodeStream([]byte(stored))
		if refused := errors.Is(err, meta.ErrCorrupt); refused != (text != canonical) {
			t.Errorf("decoding the properties %q: error = %v, want one only if they are not %q", text, err, canonical)
		}
	}
}

func FuzzProperties(f *testing.F) {
	f.Add("retention.ms=-1&cleanup.policy=compact%2Cdelete")
	f.Add("a=%zz&=&b;c=%ff+")
	f.Add("a=%ff+&=&b")
	f.Fuzz(func(t *testing.T, text string) {
		var first, again catalog.Properties
		if first.UnmarshalText([]byte(text)) != nil {
			return
		}
		if err := again.UnmarshalText([]byte(first.String())); err != nil {
			t.Fatal(err)
		}
		if !maps.Equal(again, first) {
			t.Errorf("properties %q after encoding = %q", first, again)
		}
	})
}
