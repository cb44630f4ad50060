package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/cli/migrate"
)

const (
	// roundPause separates the rounds of a copy that has nothing to do, or that fails.
	roundPause = time.Second
	// A copy reports its progress this often, while it is behind and once it has caught up.
	reportBehindEvery, reportCaughtUpEvery = 5 * time.Second, time.Minute
	// onceFailingFor is for how long a copy with --once tries again without any progress.
	onceFailingFor = time.Minute
)

// migrationCopy holds the flags and the state of "migrate copy".
type migrationCopy struct {
	*migration
	once          bool
	metricsListen string

	problems map[string]string // Those that were printed, by topic. The source's has the empty name.
	reported time.Time
	caughtUp bool // As of that report.
}

func (m *migration) copyCommand() *cobra.Command {
	c := &migrationCopy{migration: m, problems: map[string]string{}}
	cmd := &cobra.Command{
		Use:   "copy --from HOST:PORT",
		Short: "Copy topics, and follow them until the command is stopped",
		Long: `Copy topics into streams of the same names, and follow their records, partitions and configs.
New topics that match are copied too. If "varve migrate check" would refuse a topic at the start,
nothing is written.

Records are stored in segments of 8MiB. A smaller rest waits at the source for up to an hour, or
an eighth of the topic's retention, and a promotion copies it. Several commands can run at once;
give them different topics to share the work. With --json, each report is one line.`,
		Example: `  varve migrate copy --from kafka:9092 --topics 'orders*,_schemas'
  varve migrate copy --client-config client.properties --once`,
		Args:        cobra.NoArgs,
		Annotations: ifInterrupted("the copy has not caught up; run the command again to continue"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return m.run(cmd, func(ctx context.Context, mover *migrate.Mover) error { return c.copy(ctx, cmd, mover) })
		},
	}
	m.bindTopics(cmd)
	cmd.Flags().BoolVar(&c.once, "once", false, "exit when the copy has caught up, with 1 if a topic has a problem")
	cmd.Flags().StringVar(&c.metricsListen, "metrics-listen", "", "HOST:PORT on which to serve /metrics for Prometheus")
	return reportInterruption(cmd)
}

func (c *migrationCopy) copy(ctx context.Context, cmd *cobra.Command, mover *migrate.Mover) error {
	meter := migrate.NewMeter(mover)
	stop, err := serveMigrationMetrics(c.metricsListen, meter)
	if err != nil {
		return err
	}
	defer stop()
	report, err := mover.Check(ctx)
	if err != nil {
		return err
	}
	if report.Refused() {
		printRefusals(cmd.ErrOrStderr(), report)
		return errCopyRefused
	}
	for advanced := time.Now(); ; {
		before := mover.Totals()
		topics, more, err := mover.Round(ctx, false)
		if ctx.Err() != nil && !c.once { // That is how a copy ends.
			return nil
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if mover.Totals() != before {
			advanced = time.Now()
		}
		progress := meter.Observe(topics, more, err)
		c.printProblems(cmd.ErrOrStderr(), topics, err)
		done := c.once && !more && (!progress.Failing || time.Since(advanced) >= onceFailingFor)
		if err := c.report(cmd.OutOrStdout(), progress, done); err != nil {
			return err
		}
		if done {
			return errors.Join(err, errProblems(topics))
		}
		if !more {
			job.Sleep(ctx, roundPause)
		}
	}
}

// errProblems returns an error if a topic has a problem, which has been printed.
func errProblems(topics []migrate.TopicStatus) error {
	n := 0
	for _, t := range topics {
		if t.Problem != "" {
			n++
		}
	}
	if n == 0 {
		return nil
	}
	return fmt.Errorf("found a problem in %s", unit.Count(n, "topic"))
}

// printProblems prints each problem when it begins.
func (c *migrationCopy) printProblems(w io.Writer, topics []migrate.TopicStatus, failure error) {
	const ofSource = ""
	if failure != nil {
		if c.problems[ofSource] == "" {
			warnf(w, "%v; trying again", failure)
		}
		c.problems[ofSource] = failure.Error()
		return
	}
	now := map[string]string{}
	for _, t := range topics {
		if t.Problem == "" {
			continue
		}
		// The text of a lasting problem may change in each round, so only a change of state is printed again.
		if now[t.Topic] = string(t.State); c.problems[t.Topic] != now[t.Topic] {
			warnf(w, "topic %s: %s", t.Topic, t.Problem)
		}
	}
	c.problems = now
}

// report prints the progress if that is due.
func (c *migrationCopy) report(w io.Writer, p migrate.Progress, last bool) error {
	every := reportBehindEvery
	if p.CaughtUp && c.caughtUp {
		every = reportCaughtUpEvery
	}
	if !last && time.Since(c.reported) < every {
		return nil
	}
	c.reported, c.caughtUp = time.Now(), p.CaughtUp
	if c.json {
		return json.NewEncoder(w).Encode(p)
	}
	return printText(w, func(w io.Writer) { printLine(w, "%s", describeProgress(p)) })
}

func describeProgress(p migrate.Progress) string {
	text := fmt.Sprintf("%s: copied %s (%s)", unit.Count(p.Topics, "topic"), unit.Count(p.Records, "record"), unit.RoundSize(p.Bytes))
	switch {
	case p.CaughtUp && p.Behind > 0:
		text += fmt.Sprintf("; caught up, apart from %s for the next segments", unit.Count(p.Behind, "offset"))
	case p.CaughtUp:
		text += "; caught up"
	case p.Failing && p.Behind == 0:
		text += "; the last attempt failed"
	case p.SecondsLeft != nil:
		left := unit.RoundDuration(time.Duration(*p.SecondsLeft) * time.Second)
		text += fmt.Sprintf(" at %s/s; %s behind, about %s left", unit.RoundSize(p.BytesPerSecond), unit.Count(p.Behind, "offset"), left)
	default:
		text += fmt.Sprintf(" at %s/s; %s behind, and not catching up", unit.RoundSize(p.BytesPerSecond), unit.Count(p.Behind, "offset"))
	}
	if p.Promoted > 0 {
		text += fmt.Sprintf("; %d promoted", p.Promoted)
	}
	if p.Problems > 0 {
		text += fmt.Sprintf("; %d with a problem", p.Problems)
	}
	return text
}
