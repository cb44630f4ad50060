package kafka_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestProduceNamesTheInvalidRecords(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c, key, now := w.dial(w.Any()), []byte("k"), time.Now().UnixMilli()
		records := []batch.Record{{Key: key, Time: now}, {Time: now}, {Key: key, Time: now - 7_200_000}, {Time: now}, {Key: key, Time: now + 7_200_000}}
		for i, tc := range []struct{ configs, want string }{
			{"cleanup.policy=compact", "87: 1 3"},
			{"message.timestamp.before.max.ms=3600000", "32: 2"},
			{"message.timestamp.after.max.ms=3600000 cleanup.policy=compact", "32: 1 3 4"},
			{"message.timestamp.difference.max.ms=3600000", "32: 2 4"},
			{"message.timestamp.after.max.ms=9223372036854775807", "0:"},
			{"message.timestamp.after.max.ms=0 message.timestamp.type=LogAppendTime", "0:"},
		} {
			topic := adminCreate(c, adminTopic(fmt.Sprint("t", i), 1, strings.Fields(tc.configs)...)).Topic
			for _, compression := range []batch.Compression{batch.None, batch.Zstd} {
				p := do[*kmsg.ProduceResponse](c, produceTo(topic, nodetest.Encode(t, compression, records...))).Topics[0].Partitions[0]
				got := fmt.Sprint(p.ErrorCode, ":")
				for _, r := range p.ErrorRecords {
					got += fmt.Sprint(" ", r.RelativeOffset)
					if text := adminText(r.ErrorMessage); !strings.HasPrefix(text, fmt.Sprint("record ", r.RelativeOffset)) {
						t.Errorf("message = %q, want one about record %d", text, r.RelativeOffset)
					}
				}
				if got != tc.want {
					t.Errorf("%s: code and records = %s, want %s", tc.configs, got, tc.want)
				}
				if p.ErrorCode != 0 {
					c.wantListed(topic, -1, 0, -1)
				}
			}
		}
	})
}
