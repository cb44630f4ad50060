package kafka

import (
	"encoding/binary"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/api/recordapi"
)

// lentBatches completes the batches of the partitions of a response.
type lentBatches map[*kmsg.FetchResponseTopicPartition]recordapi.Splices

// appendFetch appends a Fetch response to b, and returns the result in parts. Unlike kmsg, it leaves
// large runs of batches where they are. It encodes no tagged fields, because the server sends none.
func appendFetch(b []byte, r *kmsg.FetchResponse, lent lentBatches) (parts [][]byte) {
	be, flexible := binary.BigEndian, r.IsFlexible()
	length := func(n int) { // -1 is null.
		if flexible {
			b = binary.AppendUvarint(b, uint64(n+1))
		} else {
			b = be.AppendUint32(b, uint32(n))
		}
	}
	endObject := func() {
		if flexible {
			b = append(b, 0)
		}
	}
	b = be.AppendUint32(slices.Grow(b, copiedBytes(r)), uint32(r.ThrottleMillis))
	if r.Version >= 7 {
		b = be.AppendUint32(be.AppendUint16(b, uint16(r.ErrorCode)), uint32(r.SessionID))
	}
	length(len(r.Topics))
	for _, topic := range r.Topics {
		switch {
		case r.Version >= fetchByID:
			b = append(b, topic.TopicID[:]...)
		case flexible:
			length(len(topic.Topic))
			b = append(b, topic.Topic...)
		default:
			b = append(be.AppendUint16(b, uint16(len(topic.Topic))), topic.Topic...)
		}
		length(len(topic.Partitions))
		for i := range topic.Partitions {
			p := &topic.Partitions[i]
			b = be.AppendUint16(be.AppendUint32(b, uint32(p.Partition)), uint16(p.ErrorCode))
			b = be.AppendUint64(be.AppendUint64(b, uint64(p.HighWatermark)), uint64(p.LastStableOffset))
			if r.Version >= 5 {
				b = be.AppendUint64(b, uint64(p.LogStartOffset))
			}
			if p.AbortedTransactions == nil {
				length(-1)
			} else {
				length(len(p.AbortedTransactions))
			}
			for _, aborted := range p.AbortedTransactions {
				b = be.AppendUint64(be.AppendUint64(b, uint64(aborted.ProducerID)), uint64(aborted.FirstOffset))
				endObject()
			}
			if r.Version >= 11 {
				b = be.AppendUint32(b, uint32(p.PreferredReadReplica))
			}
			length(len(p.RecordBatches) + lent[p].Len())
			if len(p.RecordBatches) < transferStep && lent[p] == nil {
				b = append(b, p.RecordBatches...)
			} else {
				parts, b = lent[p].AppendParts(append(parts, b), p.RecordBatches), b[len(b):]
			}
			endObject()
		}
		endObject()
	}
	endObject()
	return append(parts, b)
}

// copiedBytes returns at least the size of the response without its large runs of batches.
func copiedBytes(r *kmsg.FetchResponse) int {
	n := 32
	for _, topic := range r.Topics {
		n += len(topic.Topic) + 24
		for i := range topic.Partitions {
			if n += 48 + 17*len(topic.Partitions[i].AbortedTransactions); len(topic.Partitions[i].RecordBatches) < transferStep {
				n += len(topic.Partitions[i].RecordBatches)
			}
		}
	}
	return n
}
