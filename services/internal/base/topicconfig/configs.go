package topicconfig

import (
	"maps"
	"slices"
	"strconv"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// cleanupPolicy is the value of cleanup.policy. With neither flag, all records stay.
type cleanupPolicy struct{ compact, delete bool }

func (p cleanupPolicy) String() string {
	switch {
	case p.compact && p.delete:
		return "compact,delete"
	case p.compact:
		return "compact"
	case p.delete:
		return "delete"
	}
	return ""
}

// Configs holds the configs that are set on a topic, each with its canonical text.
type Configs map[string]string

func (t Configs) policy() cleanupPolicy {
	text, ok := t[CleanupPolicy]
	items := SplitList(text)
	return cleanupPolicy{compact: slices.Contains(items, "compact"), delete: !ok || slices.Contains(items, "delete")}
}

// AllowsDeletion reports whether the cleanup policy has "delete".
func (t Configs) AllowsDeletion() bool { return t.policy().delete }

// CheckLags refuses a minimum compaction lag above the maximum.
func (t Configs) CheckLags() error {
	least, _ := strconv.ParseInt(t["min.compaction.lag.ms"], 10, 64) // A missing one is 0.
	if most, err := strconv.ParseInt(t[catalog.MaxCompactionLagProperty], 10, 64); err == nil && least > most {
		return meta.Invalidf("min.compaction.lag.ms (%d) is above max.compaction.lag.ms (%d)", least, most)
	}
	return nil
}

// Of returns the configs that are set on a stream, through whichever protocol.
func Of(c catalog.StreamConfig) Configs {
	configs := Configs{}
	maps.Copy(configs, c.Properties)
	stored := configs.policy()
	actual := cleanupPolicy{compact: c.Compact, delete: c.RetentionAge != 0 || c.RetentionBytes != 0 || c.RetentionRecords != 0}
	if c.Compact {
		actual.delete = actual.delete || stored.compact && stored.delete
	} else {
		actual.delete = actual.delete || stored.delete || !c.UnlimitedAge || !c.UnlimitedBytes
	}
	if actual != stored {
		configs[CleanupPolicy] = actual.String()
	}
	for _, k := range keys {
		if !k.setting.inEffect(actual) {
			continue
		}
		if text, ok := configs[k.Name]; ok && k.setting.with(c, text).Equal(c) {
			continue
		}
		delete(configs, k.Name)
		if n, ok := k.setting.get(c); ok {
			configs[k.Name] = strconv.FormatInt(n, 10)
		}
	}
	if c.KafkaRules {
		configs[KafkaRules] = "true"
	}
	return configs
}

// ApplyTo returns the settings of a stream once its configs are t. A setting whose config has not
// changed stays exactly as it is.
func (t Configs) ApplyTo(c catalog.StreamConfig) catalog.StreamConfig {
	old := Of(c)
	policy, oldPolicy := t.policy(), old.policy()
	for _, k := range keys {
		switch applies := k.setting.inEffect(policy); {
		case applies == k.setting.inEffect(oldPolicy) && (!applies || t[k.Name] == old[k.Name]):
		case applies:
			c = k.setting.with(c, t[k.Name])
		default:
			k.setting.unset(&c)
		}
	}
	c.Compact = policy.compact
	c.KafkaRules = t[KafkaRules] == "true"
	if !policy.delete {
		c.RetentionRecords = 0
		c.UnlimitedAge, c.UnlimitedBytes = !policy.compact, !policy.compact // A compacted stream inherits no retention.
	}
	// A limit that is lower than the requested one is reported as it is, because producers meet it.
	c.Properties = catalog.Properties(t).Without(batchLimitKey, KafkaRules)
	return c
}
