package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/cli/shell"
)

// maxConcurrency bounds the number of commands that one worker runs at once.
const maxConcurrency = 1000

var errOutputClosed = errors.New("the next program has stopped reading, so the worker stops: use -n to run a number of jobs")

type workFlags struct {
	queueFlags
	settings   sdk.QueueSettings
	options    sdk.WorkOptions
	exec       string
	rejectCode int
	retryDelay time.Duration

	postponeCode  int
	postponeDelay time.Duration

	warning sync.Mutex
}

func queueWork() *cobra.Command {
	f := &workFlags{options: sdk.WorkOptions{Drain: true, FinishOnStop: true}}
	cmd := &cobra.Command{
		Use:   "work [NAMESPACE/]STREAM --group GROUP --exec COMMAND",
		Short: "Run a command for each record of a queue",
		Long: `Receive records from a queue and run a command for each. Start any number of workers to share
the records, also those of one shard. If the queue does not exist, it is created with the given
settings. A worker never changes a queue: it fails if a given setting differs. Use "varve queue
configure" for a change.

A record is acknowledged when the command exits 0. Otherwise the attempt has failed: the record is
delivered again after a delay, and becomes a dead letter when it has no attempts left. The lease is
extended while the command runs. If it is lost, the command gets SIGTERM, and SIGKILL after 10s.
The worker runs until SIGINT or SIGTERM. It then waits for its commands and exits 0.

When all jobs fail, the queue only probes for the time of --outage-grace, and the worker says so.
--wait outlasts that and all retries, by default an hour. It does not wait for delayed or postponed records.

` + execHelp + `
  VARVE_RECORD_ATTEMPT     1 plus the number of failed attempts
  VARVE_RECORD_JOB_ID      the same whenever this queue delivers the record`,
		Example: `  varve queue work jobs --group workers --exec ./handle-job
  varve queue work jobs --group workers --exec 'gzip > "$VARVE_RECORD_SHARD-$VARVE_RECORD_OFFSET.gz"' --concurrency 8 --wait 5s`,
		Args: cobra.RangeArgs(1, 2),
		RunE: f.run,
	}
	f.bind(cmd)
	f.bindGroup(cmd)
	bindQueueSettings(cmd, &f.settings)
	flags := cmd.Flags()
	flags.StringVar(&f.exec, "exec", "", "shell command to run for each record, with the value on its standard input")
	flags.IntVar(&f.options.Concurrency, "concurrency", 1, "number of commands to run at once")
	flags.IntVarP(&f.options.Limit, "limit", "n", 0, "stop after this many attempts; 0 means no limit")
	flags.DurationVar(&f.options.Idle, "wait", 0, "stop when no record arrives for this long and no retry is pending; 0 waits without limit")
	flags.IntVar(&f.options.Prefetch, "prefetch", 1000, "most records to lease before a command is free for them; the worker leases about 20ms of work ahead")
	flags.DurationVar(&f.retryDelay, "retry-delay", 0, "delay after a record's first failed attempt, in place of the queue's back-off; it doubles with each further attempt, up to 256 times this value and at most 24h")
	flags.IntVar(&f.rejectCode, "reject-code", 0, "exit code with which the command makes its record a dead letter at once; 0 means none")
	flags.IntVar(&f.postponeCode, "postpone-code", 0, "exit code with which the command postpones its record, which costs no attempt; 0 means none")
	flags.DurationVar(&f.postponeDelay, "postpone-delay", time.Minute, "time after which a postponed record is delivered again, up to 7d")
	flags.StringVar(&f.options.Name, "worker-name", "", `name of this worker in "varve queue describe" (default: host, process id and a number)`)
	flags.BoolVar(&f.options.WaitForStream, "wait-for-stream", false, "if the stream does not exist, wait until it is created (default: true without --wait and --limit)")
	return cmd
}

func (f *workFlags) run(cmd *cobra.Command, args []string) error {
	const longestDelay = 24 * time.Hour
	if _, err := f.takeGroup(cmd, args); err != nil {
		return err
	}
	switch o := &f.options; {
	case strings.TrimSpace(f.exec) == "":
		return usage("--exec is missing or empty: give the command that processes a record")
	case o.Concurrency < 1 || o.Concurrency > maxConcurrency:
		return usage("--concurrency is %d: use 1 to %d", o.Concurrency, maxConcurrency)
	case o.Limit < 0 || o.Idle < 0 || o.Prefetch < 0:
		return usage("--limit, --wait and --prefetch must not be negative")
	case f.retryDelay < 0 || f.retryDelay > longestDelay:
		return usage("--retry-delay is out of range: use 0 to 24h")
	case f.rejectCode < 0 || f.rejectCode > 255:
		return usage("--reject-code is %d: use an exit code from 1 to 255", f.rejectCode)
	case f.postponeCode < 0 || f.postponeCode > 255 || f.postponeCode != 0 && f.postponeCode == f.rejectCode:
		return usage("--postpone-code is %d: use an exit code from 1 to 255 that differs from --reject-code", f.postponeCode)
	case f.postponeDelay < 0 || f.postponeDelay > 7*24*time.Hour:
		return usage("--postpone-delay is out of range: use 0 to 7d")
	case f.postponeCode == 0 && cmd.Flags().Changed("postpone-delay"):
		return usage("--postpone-delay needs --postpone-code")
	}
	if err := checkQueueSettings(cmd, &f.settings); err != nil {
		return err
	}
	stream := qualifyStream(args[0])
	f.options.Prefetch = cmp.Or(f.options.Prefetch, -1)
	if cmd.Flags().Changed("retry-delay") {
		f.options.RetryDelay = func(attempt int) time.Duration { return min(f.retryDelay<<min(attempt-1, 8), longestDelay) }
	}
	if !cmd.Flags().Changed("wait-for-stream") {
		f.options.WaitForStream = f.options.Idle == 0 && f.options.Limit == 0
	}
	f.options.OnError = func(err error) {
		f.warning.Lock()
		defer f.warning.Unlock()
		printLine(cmd.ErrOrStderr(), "varve: %s", err)
	}
	f.options.Settled = func(j *sdk.Job, err error) {
		if err != nil {
			f.warn(cmd, j, "may be delivered again: "+err.Error())
		}
	}
	return f.calls(cmd, func(c *sdk.Client) error {
		q := c.Queue(stream, f.group)
		if err := f.ensure(cmd, q); err != nil {
			return err
		}
		script, err := shell.New(f.exec, cmd.OutOrStdout(), cmd.ErrOrStderr())
		if err != nil {
			return err
		}
		defer script.Close()
		working, stop := context.WithCancelCause(cmd.Context())
		defer stop(nil)
		out := watchOutput(cmd.OutOrStdout(), -1)
		err = q.Work(working, func(ctx context.Context, j *sdk.Job) error {
			failure := f.execute(ctx, cmd, script, stream, j)
			if failure != nil && out.pipe != nil && out.closed() {
				stop(errOutputClosed) // Every further job would fail too. Work does not count this attempt.
			}
			return failure
		}, f.options)
		if errors.Is(context.Cause(working), errOutputClosed) {
			return errOutputClosed
		}
		if err == nil && f.options.Idle > 0 && f.options.Limit == 0 {
			noteRemaining(cmd, q)
		}
		return err
	})
}

// ensure creates the queue with the settings or compares them, if there are any. A signal during the wait for the stream is no error.
func (f *workFlags) ensure(cmd *cobra.Command, q *sdk.Queue) error {
	if f.settings == (sdk.QueueSettings{}) {
		return nil
	}
	ctx := cmd.Context()
	_, err := q.Ensure(ctx, f.settings)
	if f.options.WaitForStream && isStreamMissing(err) {
		f.options.OnError(fmt.Errorf("%w; waiting for the stream", err))
	}
	for f.options.WaitForStream && isStreamMissing(err) {
		job.Sleep(ctx, streamPollInterval)
		if _, err = q.Ensure(ctx, f.settings); ctx.Err() != nil {
			return nil
		}
	}
	return err
}

// noteRemaining tells the user of the jobs that --wait does not wait for.
func noteRemaining(cmd *cobra.Command, q *sdk.Queue) {
	ctx, cancel := context.WithTimeout(cmd.Context(), 5*time.Second)
	defer cancel()
	d, _ := q.Describe(ctx) // The work is done either way.
	if s := summarizeQueue("", "", d); s.Paused {
		printLine(cmd.ErrOrStderr(), "varve: the queue is paused, with a backlog of %d", s.Backlog)
	} else if s.Ready > 0 {
		printLine(cmd.ErrOrStderr(), "varve: the queue still has %s and %s", unit.Count(s.Delayed, "delayed record"), unit.Count(s.Ready, "ready record"))
	} else if s.Delayed > 0 {
		printLine(cmd.ErrOrStderr(), "varve: the queue still has %s", unit.Count(s.Delayed, "delayed record"))
	}
}

// execute runs the command for a job. Only the loss of the lease and the job timeout end ctx.
func (f *workFlags) execute(ctx context.Context, cmd *cobra.Command, script *shell.Script, stream string, j *sdk.Job) error {
	env := append(recordEnv(stream, &j.Record), fmt.Sprint(recordEnvPrefix, "ATTEMPT=", j.Attempt), recordEnvPrefix+"JOB_ID="+j.ID)
	stderr, err := script.Capture(ctx, j.Value, env)
	if err == nil {
		return nil
	}
	if errors.Is(context.Cause(ctx), sdk.ErrJobTimeout) {
		err = sdk.ErrJobTimeout
	} else if ctx.Err() != nil {
		f.warn(cmd, j, "was stopped, because its lease has ended")
		return context.Cause(ctx)
	}
	reason := err
	if stderr != "" {
		reason = fmt.Errorf("%w: %s", err, stderr)
	}
	exit, ran := errors.AsType[*exec.ExitError](err)
	if ran && f.rejectCode != 0 && exit.ExitCode() == f.rejectCode {
		f.warn(cmd, j, "was rejected: "+err.Error())
		return sdk.Reject(reason)
	}
	if ran && f.postponeCode != 0 && exit.ExitCode() == f.postponeCode {
		f.warn(cmd, j, "is postponed for "+unit.Duration(f.postponeDelay))
		return sdk.Postpone(f.postponeDelay)
	}
	if ran && (exit.ExitCode() < 0 || exit.ExitCode() > 128) {
		select { // A service manager may signal the command too, which may exit before varve has seen the signal.
		case <-cmd.Context().Done():
			return err // Work does not count the attempt.
		case <-time.After(signalDelay):
		}
	}
	f.warn(cmd, j, fmt.Sprintf("failed in attempt %d: %v", j.Attempt, err))
	return reason
}

func (f *workFlags) warn(cmd *cobra.Command, j *sdk.Job, text string) {
	f.warning.Lock()
	defer f.warning.Unlock()
	printLine(cmd.ErrOrStderr(), "varve: offset %d in shard %d %s", j.Offset, j.Shard, text)
}
