package feature_test

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestACompactionSettingConfirmsNoShorterRetention(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("default/t", 1)[0]
		c.Must(updateDefaults(c, "default", retainFor(time.Hour)))
		alter := func(configs map[string]string) int16 {
			resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}
			for name, value := range configs {
				resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
			}
			response, err := c.Any().DialKafka().Do(&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}})
			c.Must(err)
			return response.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode
		}
		if code := alter(map[string]string{"cleanup.policy": ""}); code != 0 {
			t.Fatalf("an empty policy is answered with code %d, want 0", code)
		}
		c.Append(id, "old")
		c.Advance(2 * time.Hour)
		for _, other := range []string{"min.compaction.lag.ms", "max.compaction.lag.ms", "delete.retention.ms"} {
			if code := alter(map[string]string{"cleanup.policy": "delete", other: "86400000"}); code != kafka.CodePolicyViolation {
				t.Fatalf("a policy that deletes records now, together with %s, is answered with code %d, want POLICY_VIOLATION", other, code)
			}
		}
		c.Holds(id, "old")
		if code := alter(map[string]string{"cleanup.policy": "delete", "retention.ms": "60000"}); code != 0 {
			t.Errorf("a policy together with its retention is answered with code %d, want 0", code)
		}
	})
}
