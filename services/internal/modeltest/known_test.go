package modeltest

import (
	"regexp"
	"testing"
)

// A knownFailure is a fault of the product that is not fixed yet. Histories avoid it, unless they
// seek it. When you fix one, delete it here together with the code that avoids it.
type knownFailure struct {
	name    string
	symptom string // A regular expression for the message of the failure.
}

var (
	// A new retention does not reach an idle shard that another broker leads, nor a namespace's hibernating streams.
	retentionWhileAsleep = &knownFailure{"retention-while-asleep", `still has expired records`}
	// If the leader changes just after a job has failed for good, its dead letter appears only when a worker calls again.
	deadLetterWaitsForWorker = &knownFailure{"dead-letter-waits-for-worker", `has the dead letters`}
	// A table acknowledges and ignores a record that a Kafka client sends to another shard than murmur2 gives.
	tableIgnoresPartition = &knownFailure{"table-ignores-partition", `has the keys`}
	// A broker that does not lead a shard serves records that were trimmed.
	trimmedRecordServed = &knownFailure{"trimmed-record-served", `serves the trimmed record`}
	// For a few seconds, a broker refuses commands on a new stream because it remembers the deleted one of that name.
	staleStreamName = &knownFailure{"stale-stream-name", `is refused with REASON_STREAM_DELETED`}

	knownFailures = []*knownFailure{retentionWhileAsleep, tableIgnoresPartition, trimmedRecordServed, staleStreamName, deadLetterWaitsForWorker}
)

func (r *run) avoids(k *knownFailure) bool { return r.seek != k }

// seek runs ordinary histories that do not avoid a known failure, until one meets it.
func seek(t *testing.T, k *knownFailure) {
	symptom := regexp.MustCompile(k.symptom)
	for i := range *seeds {
		h := generate(*firstSeed+i, *steps)
		h.seek = k
		if result := playInMemory(t, h); result.failure != nil {
			if !symptom.MatchString(result.failure.message) {
				t.Logf("seed %d fails in another way: %s", h.seed, result.failure.message)
				continue
			}
			t.Logf("found by history number %d:\n%v", i+1, shortened(t, h, result, playInMemory))
			return
		}
	}
	t.Errorf("none of %d histories fails with %q; raise -seeds, or remove the fault if it is fixed", *seeds, k.symptom)
}
