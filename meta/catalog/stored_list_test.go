package catalog

import (
	"reflect"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
)

// eachField calls visit with a value of type T for each of its fields, in which only that field is set.
func eachField[T any](t *testing.T, visit func(field string, value T)) {
	t.Helper()
	for field := range reflect.TypeFor[T]().Fields() {
		var value T
		fill(t, reflect.ValueOf(&value).Elem().FieldByIndex(field.Index))
		visit(field.Name, value)
	}
}

// fill sets a value and everything in it to something other than zero.
func fill(t *testing.T, v reflect.Value) {
	t.Helper()
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("x")
	case reflect.Int64:
		v.SetInt(1)
	case reflect.Uint32, reflect.Uint64:
		v.SetUint(1)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fill(t, v.Index(0))
		fill(t, v.Index(1))
	case reflect.Map:
		v.Set(reflect.ValueOf(Properties{"a b": "<&>"}))
	case reflect.Struct:
		for i := range v.NumField() {
			fill(t, v.Field(i))
		}
	default:
		t.Fatalf("the test cannot set a value of type %s", v.Type())
	}
}

// A field that IsZero misses would not be stored, and one that Equal misses would not be updated.
func TestEveryFieldOfTheSettingsIsCompared(t *testing.T) {
	eachField(t, func(field string, f FeedConfig) {
		if f.IsZero() || !f.Equal(f) {
			t.Errorf("a feed with only %s is zero: %t, and equals itself: %t", field, f.IsZero(), f.Equal(f))
		}
	})
	eachField(t, func(field string, m MigrationConfig) {
		if m.IsZero() {
			t.Errorf("a migration with only %s is zero", field)
		}
	})
	eachField(t, func(field string, c StreamConfig) {
		if c.Equal(StreamConfig{}) {
			t.Errorf("settings with only %s equal empty ones", field)
		}
	})
}

func TestEveryFieldOfTheSettingsIsStored(t *testing.T) {
	eachField(t, func(field string, c StreamConfig) {
		row := StreamRow{Name: meta.StreamName{Namespace: "app", Name: "s"}, Incarnation: 1, Shards: 2, Config: c}
		got, err := DecodeStream(EncodeStream(row))
		if err != nil {
			t.Fatalf("decoding a row with %s: %v", field, err)
		}
		if !reflect.DeepEqual(got, row) {
			t.Errorf("a row with %s is read as %+v, want %+v", field, got, row)
		}
	})
}

func TestEmptyListsAreStoredLikeAbsentOnes(t *testing.T) {
	empty := StreamConfig{
		Properties: Properties{}, TimestampChanges: TimestampChanges{}, Recovered: RecoveredOffsets{},
		Growths: GrowthRecords{}, Ancestors: Ancestors{},
		Feed:      FeedConfig{Patterns: FeedPatterns{}, Earlier: EarlierPatterns{}, Origins: FeedOrigins{}},
		Migration: MigrationConfig{Ends: RecoveredOffsets{}},
	}
	if got := string(encode(empty)); got != "{}" || empty.level() != Level {
		t.Errorf("empty lists are stored as %s at level %d, want {} at level %d", got, empty.level(), Level)
	}
}

// Each list has capacity to spare, into which an append to the shared list would write.
func TestChangesLeaveSharedListsAlone(t *testing.T) {
	changes := append(make(TimestampChanges, 0, 4), 1)
	growths := append(make(GrowthRecords, 0, 4), GrowthRecord{1, 1})
	ancestors := append(make(Ancestors, 0, 4), Ancestor{Until: 1})
	origins := append(make(FeedOrigins, 0, 4), "first")
	properties := Properties{"a": "1"}

	changes.With(2)
	growths.with(2, 2)
	ancestors.With(StreamRow{}, 2)
	feed := StreamRow{Name: meta.StreamName{Namespace: "app"}}
	feed.Config.Feed = FeedConfig{Patterns: FeedPatterns{"*"}, Origins: origins}
	feed.OriginsIn("first")
	properties.With("b", "2")
	properties.Without("a")

	got := []any{changes[:2], growths[:2], ancestors[:2], origins[:2], properties}
	want := []any{TimestampChanges{1, 0}, GrowthRecords{{1, 1}, {}}, Ancestors{{Until: 1}, {}}, FeedOrigins{"first", ""}, Properties{"a": "1"}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the shared memory holds %v, want %v", got, want)
	}
}

func TestSettingsWithoutListsAreComparedWithoutAllocations(t *testing.T) {
	c := StreamConfig{RetentionAge: time.Hour, ContentType: "text/plain"}
	if n := testing.AllocsPerRun(10, func() { c.Equal(StreamConfig{}) }); n != 0 {
		t.Errorf("a comparison makes %v allocations, want 0", n)
	}
}
