package verify

import (
	"fmt"
	"strings"
)

// Verdict counts records by what became of them.
type Verdict struct {
	Acked    uint64 `json:"acknowledged"`
	Verified uint64 `json:"verified"` // acknowledged, and read back intact after the run
	Refused  uint64 `json:"refused"`
	Unknown  uint64 `json:"unknown"`
	Stored   uint64 `json:"unknown_stored"` // of the unknown ones

	// What must be zero. A record counts once for each reader that found it wrong.
	Lost        uint64 `json:"lost"`        // acknowledged or shown to a consumer, and missing from a read
	Repeated    uint64 `json:"repeated"`    // read twice in one read
	Reordered   uint64 `json:"reordered"`   // behind a later one of its producer, or not where it was acknowledged
	Resurrected uint64 `json:"resurrected"` // of a deleted stream of the same name
	Invented    uint64 `json:"invented"`    // refused, or never sent to this stream, and there
	Corrupt     uint64 `json:"corrupt"`     // its checksum is wrong
	// Anomalies is what package check found in the history, if one was recorded.
	Anomalies uint64 `json:"history_anomalies"`

	Examples []string `json:"examples,omitempty"` // the first few of what is wrong
	Unproven []string `json:"unproven,omitempty"` // why zeros above prove nothing
}

// maxNotes bounds Examples and Unproven.
const maxNotes = 10

// Wrong is the sum of what must be zero.
func (v *Verdict) Wrong() uint64 {
	return v.Lost + v.Repeated + v.Reordered + v.Resurrected + v.Invented + v.Corrupt + v.Anomalies
}

// OK reports whether something was acknowledged, and all of it is proven to be in order.
func (v *Verdict) OK() bool {
	return v.Wrong() == 0 && len(v.Unproven) == 0 && v.Acked > 0 && v.Verified == v.Acked
}

// String is the verdict in a sentence.
func (v *Verdict) String() string {
	switch {
	case v.OK():
		return "verified: every acknowledged record was read back intact, once and in order"
	case v.Wrong() > 0:
		return "WRONG: " + strings.Join(v.Examples[:min(len(v.Examples), 1)], "")
	case len(v.Unproven) > 0:
		return "NOT PROVEN: " + v.Unproven[0]
	}
	return fmt.Sprintf("NOT PROVEN: %d records were acknowledged, and %d verified", v.Acked, v.Verified)
}

// Add adds another verdict's counts and notes.
func (v *Verdict) Add(o Verdict) {
	v.Acked += o.Acked
	v.Verified += o.Verified
	v.Refused += o.Refused
	v.Unknown += o.Unknown
	v.Stored += o.Stored
	v.Lost += o.Lost
	v.Repeated += o.Repeated
	v.Reordered += o.Reordered
	v.Resurrected += o.Resurrected
	v.Invented += o.Invented
	v.Corrupt += o.Corrupt
	v.Anomalies += o.Anomalies
	v.Examples = append(v.Examples, o.Examples[:min(len(o.Examples), maxNotes-len(v.Examples))]...)
	v.Unproven = append(v.Unproven, o.Unproven[:min(len(o.Unproven), maxNotes-len(v.Unproven))]...)
}
