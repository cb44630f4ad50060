package main

import (
	"strings"
	"testing"
	"time"
)

func TestQueueHistoryFindsEachFault(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	good, other := jobID{0, 0}, jobID{0, 1}
	for want, fault := range map[string]func(*queueHistory){
		"":                  func(h *queueHistory) { h.dead(other); h.delivered(good, 1, at(1)) },
		"neither done nor":  func(h *queueHistory) { h.delivered(other, 1, at(1)) },
		"after its ack":     func(h *queueHistory) { h.dead(other); h.delivered(good, 1, at(3)) },
		"although its ack":  func(h *queueHistory) { h.dead(other); h.dead(good) },
		"of two deliveries": func(h *queueHistory) { h.dead(other); h.acked(good, at(3)) },
		"as attempt 4":      func(h *queueHistory) { h.dead(other); h.delivered(other, queueAttempts+1, at(1)) },
	} {
		var h queueHistory
		h.ackSent(good)
		h.acked(good, at(2))
		fault(&h)
		if err := h.verdict([]uint64{2}); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("verdict = %v, want %q", err, want)
		}
	}
}
