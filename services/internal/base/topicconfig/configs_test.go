package topicconfig

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta/catalog"
)

func TestConfigKeysAreSortedAndAcceptTheirDefaults(t *testing.T) {
	for i, k := range keys {
		if i > 0 && keys[i-1].Name >= k.Name {
			t.Errorf("%s follows %s, want ascending names", k.Name, keys[i-1].Name)
		}
		if k.Default == nil {
			continue
		}
		if text, err := k.Canonical(*k.Default); err != nil || text != *k.Default {
			t.Errorf("default %q of %s is stored as %q (error %v), want it unchanged", *k.Default, k.Name, text, err)
		}
	}
}

// A random sequence of changes through both protocols is compared with Kafka's rules for the configs
// that were last set or reported.
func TestConfigsReadBackAndRemoveNothingThatKafkaKeeps(t *testing.T) {
	const longest = "9223372036854775807"
	values := map[string][]string{
		"retention.ms":          {"-1", "0", "5000", "86400000", longest},
		"retention.bytes":       {"-7", "-1", "0", "1073741824", longest},
		"delete.retention.ms":   {"0", "100", "172800000"},
		"min.compaction.lag.ms": {"0", "3600000"},
		"segment.ms":            {"1", "30000", "604800000", longest},
		"segment.bytes":         {"14", "52428800", "1073741824"},
		"max.message.bytes":     {"100", "4194304"},
		"min.insync.replicas":   {"2"},
	}
	names := slices.Sorted(maps.Keys(values))
	namespace := catalog.StreamConfig{RetentionAge: time.Hour, RetentionBytes: 1 << 21}
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 0))
		policies := [][]string{{"delete", ""}, {"compact", "compact,delete", "delete,compact"}}[seed%2]
		c := Configs{CleanupPolicy: policies[0]}.ApplyTo(catalog.StreamConfig{})
		for range 30 {
			want := Of(c)
			switch name := names[r.IntN(len(names))]; r.IntN(6) {
			case 0:
				want[CleanupPolicy] = policies[r.IntN(len(policies))]
			case 1:
				delete(want, name)
			case 2: // Through Connect.
				c.RetentionAge, c.UnlimitedAge = time.Duration(r.IntN(2))*(2*time.Hour+1), false
				c.SegmentAge = time.Duration(r.IntN(2)) * time.Hour
				want = Of(c)
				if got := want.ApplyTo(c); got.RetentionAge != c.RetentionAge || got.SegmentAge != c.SegmentAge {
					t.Fatalf("seed %d: writing the configs back changed %+v to %+v", seed, c, got)
				}
			default:
				want[name] = values[name][r.IntN(len(values[name]))]
			}
			c = want.ApplyTo(c)
			if got, err := Of(c), c.Validate(); err != nil || !maps.Equal(got, want) {
				t.Fatalf("seed %d: configs = %v (error %v), want %v", seed, got, err, want)
			}
			checkAgainstKafka(t, want, c.Over(namespace), namespace)
		}
	}
}

// checkAgainstKafka fails unless the effective settings keep what Kafka keeps, and have a limit
// wherever the topic sets one that applies.
func checkAgainstKafka(t *testing.T, configs Configs, effective, namespace catalog.StreamConfig) {
	t.Helper()
	policy, ok := configs[CleanupPolicy]
	deletes, compacts := !ok || strings.Contains(policy, "delete"), strings.Contains(policy, "compact")
	for _, limit := range []struct {
		name           string
		applies        bool
		got, inherited int64
	}{
		{"retention.ms", deletes, (effective.RetentionAge + time.Millisecond - 1).Milliseconds(), namespace.RetentionAge.Milliseconds()},
		{"retention.bytes", deletes, effective.RetentionBytes, namespace.RetentionBytes},
		{"delete.retention.ms", compacts, effective.DeleteRetention.Milliseconds(), 86400000},
		{"min.compaction.lag.ms", compacts, effective.CompactionLag.Milliseconds(), 0},
	} {
		want, err := strconv.ParseInt(configs[limit.name], 10, 64)
		set := err == nil
		if !set {
			want = limit.inherited
		}
		unlimited := !limit.applies || want < 0
		if limit.got != 0 && (unlimited || limit.got < want) || limit.got == 0 && !unlimited && set && want < 1<<40 {
			t.Fatalf("with configs %v, %s is in effect as %d", configs, limit.name, limit.got)
		}
	}
}
