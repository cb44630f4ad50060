package kafka_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/kafka"
)

func TestTheConsumerGroupProtocolIsRefusedWithAMessage(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c := w.dial(w.Nodes[0])
		for version := range int16(2) {
			r := do[*kmsg.ConsumerGroupHeartbeatResponse](c, &kmsg.ConsumerGroupHeartbeatRequest{Version: version, Group: "g", SubscribedTopicNames: []string{"t"}})
			if r.ErrorCode != kafka.CodeUnsupportedVersion || r.ErrorMessage == nil || !strings.Contains(*r.ErrorMessage, "group.protocol=classic") {
				t.Errorf("version %d: got %+v, want UNSUPPORTED_VERSION with advice", version, r)
			}
		}
	})
}
