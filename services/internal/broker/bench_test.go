package broker_test

import (
	"strings"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Benchmarks print what a machine's speed does not change much: figures beside the
// same bytes written, read or fetched by the plainest means in the same run (x-raw:
// more is better, 1 is as fast), and syncs an append.

// sized is a batch of about that many bytes.
func sized(bytes int) []byte {
	const record = 1000
	values := make([]string, max(bytes/record, 1))
	for i := range values {
		values[i] = strings.Repeat("v", min(bytes, record))
	}
	return nodetest.Batch(batch.NoProducer(), values...)
}
