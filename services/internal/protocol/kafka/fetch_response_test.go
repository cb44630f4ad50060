package kafka

import (
	"bytes"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAppendFetchEncodesAsKmsgDoes(t *testing.T) {
	response := &kmsg.FetchResponse{ThrottleMillis: 1, ErrorCode: 2, SessionID: 3}
	for _, name := range []string{"a", "empty", string(make([]byte, 200))} {
		topic := kmsg.FetchResponseTopic{Topic: name, TopicID: [16]byte{7, 15: 8}}
		for i, size := range []int{0, transferStep, 2 * transferStep, 300, transferStep - 1} {
			p := kmsg.NewFetchResponseTopicPartition()
			p.Partition, p.ErrorCode, p.HighWatermark, p.LastStableOffset, p.LogStartOffset = int32(i), 4, 5, 6, -1
			p.RecordBatches = bytes.Repeat([]byte{byte(i)}, size)
			if i%2 == 0 {
				p.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{{ProducerID: 9, FirstOffset: 10}, {}}[:i/2]
			}
			if name != "empty" {
				topic.Partitions = append(topic.Partitions, p)
			}
		}
		response.Topics = append(response.Topics, topic)
	}
	fetch := apiTable()[slices.IndexFunc(apiTable(), func(r route) bool { return r.key == kmsg.Fetch })]
	for response.Version = fetch.min; response.Version <= fetch.max; response.Version++ {
		parts := appendFetch(append(make([]byte, 0, 256), "head"...), response, nil)
		if !bytes.Equal(bytes.Join(parts, nil), response.AppendTo([]byte("head"))) {
			t.Errorf("version %d: the encoding differs from that of kmsg", response.Version)
		}
		if &parts[1][0] != &response.Topics[0].Partitions[1].RecordBatches[0] {
			t.Errorf("version %d: a large run of batches was copied", response.Version)
		}
	}
}
