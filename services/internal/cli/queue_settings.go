package cli

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/unit"
)

func bindQueueSettings(cmd *cobra.Command, s *sdk.QueueSettings) {
	flags := cmd.Flags()
	flags.DurationVar(&s.Lease, "lease", 0, "set how long the queue waits for a silent worker before it delivers the record again, 100ms to 12h (30s in a new queue)")
	flags.IntVar(&s.MaxAttempts, "max-attempts", 0, "set the number of failed attempts after which a record becomes a dead letter, 1 to 1000 (10 in a new queue, which last about an hour)")
	flags.IntVar(&s.MaxUnfinished, "max-unfinished", 0, "set the most records of a shard that are delivered and not finished, 1 to 100000 (10000 in a new queue)")
	flags.DurationVar(&s.JobTimeout, "job-timeout", 0, "set the longest time for one attempt, 100ms to 7d; 0 removes the limit (none in a new queue)")
	flags.BoolVar(&s.Ordered, "ordered", false, "run the jobs of each key one at a time and in order; --ordered=false turns this off")
	flags.BoolVar(&s.ExpireJobs, "expire-jobs", false, "let retention, compaction and the stream's expiry remove unfinished jobs; --expire-jobs=false makes them wait, as in a new queue")
	flags.DurationVar(&s.RetryDelay, "backoff", 0, "set the delay after a first failed attempt for all workers, 1ms to 7d; it doubles with each further one, and has jitter; 0 restores the default, which grows from 250ms to 20m")
	flags.DurationVar(&s.MaxRetryDelay, "max-backoff", 0, "set the longest delay of --backoff, 1ms to 7d; 0 means 256 times --backoff, as in a new queue")
	flags.Var((*jobRate)(&s.RateLimit), "rate-limit", "set the most deliveries to all workers together, such as 10/s, 100/m or a number for each second; 0 removes the limit (none in a new queue)")
	flags.Var((*filterFlag)(&s.Filter), "filter", "deliver only the records whose headers match, such as role=user or 'role!=agent,!draft'; the others count as done; --filter '' removes it")
	flags.DurationVar(&s.OutageGrace, "outage-grace", 0, "set for how long the queue only probes, and counts no attempts, when all jobs fail, 1s to 7d; 0 turns this off (15m in a new queue)")
}

// checkQueueSettings refuses a value that the server would take for "unchanged", and translates those
// that turn a setting off.
func checkQueueSettings(cmd *cobra.Command, s *sdk.QueueSettings) error {
	for i, d := range []*time.Duration{&s.JobTimeout, &s.RetryDelay, &s.MaxRetryDelay, &s.OutageGrace} {
		if name := []string{"job-timeout", "backoff", "max-backoff", "outage-grace"}[i]; *d < 0 {
			return usage("--%s must not be negative", name)
		} else if *d == 0 && cmd.Flags().Changed(name) {
			*d = -1
		}
	}
	if s.RateLimit == 0 && cmd.Flags().Changed("rate-limit") {
		s.RateLimit = -1
	}
	s.NoFilter = cmd.Flags().Changed("filter") && s.Filter == ""
	s.KeepJobs = cmd.Flags().Changed("expire-jobs") && !s.ExpireJobs
	s.Unordered = cmd.Flags().Changed("ordered") && !s.Ordered
	for i, positive := range []bool{s.Lease > 0, s.MaxAttempts > 0, s.MaxUnfinished > 0} {
		if name := []string{"lease", "max-attempts", "max-unfinished"}[i]; cmd.Flags().Changed(name) && !positive {
			return usage("--%s must be greater than 0", name)
		}
	}
	return nil
}

// jobRate is a number of jobs a second, and a flag's value.
type jobRate float64

func (*jobRate) Type() string { return "rate" }

func (r *jobRate) Set(text string) error {
	count, per, found := strings.Cut(text, "/")
	n, err := strconv.ParseFloat(count, 64)
	period := time.Second
	if found && err == nil {
		if per != "" && per[0] > '9' {
			per = "1" + per
		}
		period, err = unit.ParseDuration(per)
	}
	if err != nil || period <= 0 || n < 0 || math.IsNaN(n) || math.IsInf(n, 0) {
		return errors.New("write a rate such as 10/s, 100/m or 5/10s, or a number of jobs a second")
	}
	*r = jobRate(n / period.Seconds())
	return nil
}

// String uses the shortest period that has a whole number of jobs.
func (r *jobRate) String() string {
	for i, seconds := range []float64{1, 60, 3600, 86400} {
		if n := float64(*r) * seconds; n > 0 && math.Abs(n-math.Round(n)) < 1e-9*n {
			return fmt.Sprintf("%.0f/%c", n, "smhd"[i])
		}
	}
	if *r == 0 {
		return "0"
	}
	return fmt.Sprintf("%.6g/s", float64(*r))
}

// filterFlag joins repeated flags, because losing a condition would deliver jobs that the user has excluded.
type filterFlag string

func (f *filterFlag) String() string { return string(*f) }
func (f *filterFlag) Type() string   { return "string" }

func (f *filterFlag) Set(text string) error {
	if *f != "" {
		text = string(*f) + "," + text
	}
	*f = filterFlag(text)
	return nil
}
