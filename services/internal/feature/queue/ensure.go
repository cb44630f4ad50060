package queue

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// This file lets a worker create its queue without changing one that exists.

// SettingsDiffer is the error of [Service.Ensure] for a queue that has other settings.
type SettingsDiffer struct {
	Queue       Ref
	Differences []string // One for each setting, such as "max-attempts is 3, not 5".
}

func (e *SettingsDiffer) Error() string {
	return fmt.Sprintf("%s exists with other settings (%s): use another queue name, leave these settings out, "+
		"or change them for all workers with `varve queue configure`", e.Queue, strings.Join(e.Differences, "; "))
}

// Is makes the error a [meta.ErrExists].
func (e *SettingsDiffer) Is(kind error) bool { return kind == meta.ErrExists }

// Ensure creates a queue with some settings, and never changes one that exists. That must have the settings which are
// not zero, and is refused altogether with mustBeNew. It returns all settings, and whether it found no queue.
func (s *Service) Ensure(ctx context.Context, q Ref, want Settings, mustBeNew bool) (_ Settings, isNew bool, _ error) {
	want.PausedByUndelete = false
	results, held, err := s.survey(ctx, q, 0)
	if err != nil {
		return Settings{}, false, err
	}
	isNew = held == (Settings{})
	if mustBeNew && !isNew {
		return Settings{}, false, meta.Errorf(meta.ErrExists, "%s exists already: use another name, or change its settings with `varve queue configure`", q)
	}
	if isNew {
		_, held, err = s.createMissing(ctx, q, results, settingsOf(want.stored()))
		if err != nil {
			return Settings{}, false, err
		}
	}
	if differences := differences(held, settingsOf(want.over(held).stored())); len(differences) > 0 {
		return Settings{}, false, &SettingsDiffer{Queue: q, Differences: differences}
	}
	return held, isNew, nil
}

// differences compares complete settings. It uses the names of the command line.
func differences(held, want Settings) (list []string) {
	compare := func(name, held, want string) {
		if held != want {
			list = append(list, fmt.Sprintf("%s is %s, not %s", name, held, want))
		}
	}
	compare("filter", strconv.Quote(held.Filter), strconv.Quote(want.Filter))
	compare("lease", durationText(held.Lease), durationText(want.Lease))
	compare("max-attempts", fmt.Sprint(held.MaxAttempts), fmt.Sprint(want.MaxAttempts))
	compare("max-unfinished", fmt.Sprint(held.MaxUnfinished), fmt.Sprint(want.MaxUnfinished))
	compare("job-timeout", durationText(held.JobTimeout), durationText(want.JobTimeout))
	compare("ordered", switchText(held.Ordered), switchText(want.Ordered))
	compare("paused", switchText(held.Paused), switchText(want.Paused))
	compare("backoff", durationText(held.RetryDelay), durationText(want.RetryDelay))
	compare("max-backoff", durationText(held.MaxRetryDelay), durationText(want.MaxRetryDelay))
	compare("rate-limit", rateText(held.RateLimit), rateText(want.RateLimit))
	compare("outage-grace", durationText(held.Grace()), durationText(want.Grace()))
	compare("expire-jobs", switchText(held.ExpireJobs), switchText(want.ExpireJobs))
	return list
}

func durationText(d time.Duration) string {
	if d == 0 {
		return "none"
	}
	return unit.Duration(d)
}

func rateText(rate float64) string {
	if rate == 0 {
		return "none"
	}
	return fmt.Sprintf("%.9g/s", rate)
}

func switchText(s Switch) string { return cmp.Or(s, Off).String() }
