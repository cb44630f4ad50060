package durable

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
)

// RecordSize is the number of bytes in each append.
const RecordSize = 256

const (
	// callers is the number of clients that create or fill streams at the same time.
	callers = 64

	contentType     = "Content-Type: application/octet-stream\r\n"
	producerHeaders = contentType + "Producer-Id: writer\r\nProducer-Epoch: 0\r\nProducer-Seq: "
)

// Streams is a set of streams, with the number of acknowledged records in each.
type Streams struct {
	endpoint Endpoint
	paths    []string
	acked    []int
	seed     uint64 // With it, no two sets have the same records.
	retries  int
}

// NewStreams names count streams after a prefix. It does not create them.
func NewStreams(e Endpoint, prefix string, count int) *Streams {
	s := &Streams{endpoint: e, acked: make([]int, count), seed: rand.Uint64()}
	for stream := range count {
		s.paths = append(s.paths, fmt.Sprintf("%s/%s-%d", e.Root, prefix, stream))
	}
	return s
}

// Len returns the number of streams.
func (s *Streams) Len() int { return len(s.paths) }

// Acknowledged returns the number of records in all streams.
func (s *Streams) Acknowledged() (records int) {
	for _, n := range s.acked {
		records += n
	}
	return records
}

// Retries returns how often a request failed and was sent again. It leaves out writers and readers that are still open.
func (s *Streams) Retries() int { return s.retries }

// Create creates each stream and then appends its first record, because a server may put off
// some of the work of a creation until then.
func (s *Streams) Create(ctx context.Context) error {
	p := s.newPool(callers)
	defer p.Close()
	return p.eachStream(ctx, func(ctx context.Context, c *client, stream int) error {
		if _, err := c.do(ctx, stream, request{method: http.MethodPut, path: s.paths[stream], headers: contentType}); err != nil {
			return err
		}
		return s.appendNext(ctx, c, stream)
	})
}

// Fill appends single records until each stream has the given number.
func (s *Streams) Fill(ctx context.Context, records int) error {
	p := s.newPool(callers)
	defer p.Close()
	return p.eachStream(ctx, func(ctx context.Context, c *client, stream int) error {
		for s.acked[stream] < records {
			if err := s.appendNext(ctx, c, stream); err != nil {
				return err
			}
		}
		return nil
	})
}

// appendNext appends a stream's next record. A stream always uses the same node, whichever node leads it.
func (s *Streams) appendNext(ctx context.Context, c *client, stream int) error {
	position := s.acked[stream]
	r := request{
		method:  http.MethodPost,
		path:    s.paths[stream],
		headers: producerHeaders + strconv.Itoa(position) + "\r\n",
		body:    s.appendRecord(make([]byte, 0, RecordSize), stream, position),
	}
	if _, err := c.do(ctx, stream, r); err != nil {
		return err
	}
	s.acked[stream]++
	return nil
}

// appendRecord adds the record at a position of a stream to a buffer. Its bytes do not compress.
func (s *Streams) appendRecord(buffer []byte, stream, position int) []byte {
	random := rand.NewPCG(s.seed+uint64(stream), uint64(position))
	for range RecordSize / 8 {
		buffer = binary.LittleEndian.AppendUint64(buffer, random.Uint64())
	}
	return buffer
}
