package queue

import (
	"testing"
	"time"

	"github.com/varve-io/varve/meta/entry"
)

func TestAnOutageShortensBackoffsButNoRequestedDelay(t *testing.T) {
	for backoff, want := range map[Switch]JobState{On: JobWaiting, Off: JobRetrying, 0: JobRetrying} {
		s := newStepper(Settings{})
		var jobs []entry.Due
		for range outageJobs {
			jobs = append(jobs, s.add(0))
			s.settle(s.now, s.lease(s.now), &Settlement{Action: Nack, Duration: time.Hour, UseBackoff: backoff})
			s.commit()
		}
		s.now += micros(maxProbePause)
		s.tick(s.now)
		for i, d := range jobs {
			if got := s.describe(s.now, &s.state, d).State; got != want {
				t.Errorf("with UseBackoff %q, job %d has the state %d, want %d", backoff, i, got, want)
			}
		}
	}
}
