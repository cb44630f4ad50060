package cli

import (
	"time"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// queueSummary is one line of "varve queue list".
type queueSummary struct {
	Stream      string `json:"stream"`
	Group       string `json:"group"`
	Backlog     uint64 `json:"backlog"`
	Leased      uint64 `json:"leased"`
	Delayed     uint64 `json:"delayed"`
	DeadLetters uint64 `json:"deadLetters"`
	Ordered     bool   `json:"ordered"`
	Paused      bool   `json:"paused"`

	State           string        `json:"state"`
	Ready           uint64        `json:"ready"`
	Blocked         uint64        `json:"blocked,omitempty"`
	Retrying        uint64        `json:"retrying"` // A part of Delayed.
	Estimated       bool          `json:"estimated"`
	OldestReadyTime time.Time     `json:"oldestReadyTime,omitzero"`
	ProbingUntil    time.Time     `json:"probingUntil,omitzero"`
	Activity        queueActivity `json:"activity"`
}

type queueActivity struct {
	Workers       uint32  `json:"workers"`
	DeliveredRate float64 `json:"deliveredRate"`
	DoneRate      float64 `json:"doneRate"`
	FailedRate    float64 `json:"failedRate"`
	Partial       bool    `json:"partial"`
}

func summarizeQueue(stream, group string, d *varvev1.DescribeQueueResponse) queueSummary {
	q := queueSummary{
		Stream: stream, Group: group, DeadLetters: d.GetDeadLetters(), Ordered: d.GetSettings().GetOrdered(), Paused: d.GetSettings().GetPaused(),
	}
	for _, s := range append(d.GetShards(), d.GetRedriven()) {
		q.Backlog, q.Leased, q.Delayed = q.Backlog+s.GetBacklog(), q.Leased+s.GetLeased(), q.Delayed+s.GetDelayed()
		q.Ready += s.GetReady()
		q.Blocked += s.GetBlocked()
		q.Retrying, q.Estimated = q.Retrying+s.GetRetrying(), q.Estimated || s.GetEstimated()
		if t := s.GetOldestReadyTime(); t != nil && (q.OldestReadyTime.IsZero() || t.AsTime().Before(q.OldestReadyTime)) {
			q.OldestReadyTime = t.AsTime()
		}
		if t := s.GetProbingUntil(); t != nil && t.AsTime().After(q.ProbingUntil) {
			q.ProbingUntil = t.AsTime()
		}
	}
	a := d.GetActivity()
	q.Activity = queueActivity{a.GetWorkers(), a.GetDeliveredRate(), a.GetDoneRate(), a.GetFailedRate(), a.GetPartial()}
	switch unattended := q.Ready > 0 && a.GetWorkers() == 0; {
	case q.Paused:
		q.State = "paused"
	case unattended && !a.GetPartial():
		q.State = "no workers"
	case !q.ProbingUntil.IsZero():
		q.State = "probing"
	case unattended && q.Leased == 0: // There may be workers that were not reported.
		q.State = "waiting"
	default:
		q.State = "active"
	}
	return q
}

func (q *queueSummary) oldestAge() string {
	if q.OldestReadyTime.IsZero() {
		return "-"
	}
	return unit.RoundDuration(max(time.Since(q.OldestReadyTime), 0))
}
