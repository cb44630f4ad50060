package cli

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
)

func queueJobs() *cobra.Command {
	f, o, limit := &queueFlags{lists: true}, sdk.JobsOptions{}, uint(0)
	cmd := &cobra.Command{
		Use:   "jobs [NAMESPACE/]STREAM --group GROUP",
		Short: "List the jobs that are running, retrying or blocked",
		Long: `List the jobs that are running, have failed or were postponed, and those that are blocked because
they wait for an earlier job of their key. With --key, the command lists all unfinished jobs of
one key. In a feed, the key is the name of the source.

TIME is when a running job started, or when a retrying or delayed one is due. A change of the
shard's leader loses the last error. "varve queue retry" and "varve queue cancel" take the position.`,
		Example: `  varve queue jobs jobs --group workers
  varve queue jobs app/all-chats --group agent --key app/chat/ada`,
		Args: cobra.RangeArgs(1, 2),
	}
	cmd.Flags().StringVar(&o.Key, "key", "", "list all unfinished jobs with this key, and no others")
	cmd.Flags().BoolVar(&o.All, "all", false, "also list the jobs that wait only for a worker or for their delay")
	cmd.Flags().UintVarP(&limit, "limit", "n", 1000, "list at most this many; 0 lists all")
	return f.onQueue(cmd, func(ctx context.Context, q *sdk.Queue, _ []string) error {
		ctx, timeout, cancel := f.listing(ctx)
		defer cancel()
		var jobs []sdk.ListedJob
		for job, err := range paged(timeout, q.Jobs(ctx, o)) {
			if err != nil {
				return err
			}
			if limit > 0 && uint(len(jobs)) == limit {
				defer printLine(cmd.ErrOrStderr(), "varve: there are more jobs: raise --limit, or select a --key")
				break
			}
			jobs = append(jobs, job)
		}
		return f.printJobs(cmd, jobs)
	})
}

// listedJob is a line of "queue jobs --json". A key that is not text is in base64.
type listedJob struct {
	Position   string    `json:"position"`
	Shard      uint32    `json:"shard"`
	Offset     uint64    `json:"offset"`
	Key        string    `json:"key,omitempty"`
	KeyBase64  []byte    `json:"keyBase64,omitempty"`
	AppendTime time.Time `json:"appendTime"`
	sdk.JobStatus
}

func shortPosition(at sdk.Position) string { return fmt.Sprintf("%d:%d", at.Shard, at.Offset) }

func (f *queueFlags) printJobs(cmd *cobra.Command, jobs []sdk.ListedJob) error {
	if f.json {
		for _, j := range jobs {
			line := listedJob{Position: shortPosition(j.Position), Shard: j.Shard, Offset: j.Offset, AppendTime: j.AppendTime, JobStatus: j.JobStatus}
			if utf8.Valid(j.Key) {
				line.Key = string(j.Key)
			} else {
				line.KeyBase64 = j.Key
			}
			if err := printJSON(cmd.OutOrStdout(), line); err != nil {
				return err
			}
		}
		return nil
	}
	if len(jobs) == 0 {
		printLine(cmd.ErrOrStderr(), "varve: no such unfinished jobs; `varve queue dead list` shows those that have failed, and in a feed a key is NAMESPACE/STREAM")
		return nil
	}
	return printText(cmd.OutOrStdout(), func(w io.Writer) {
		printLine(w, "POSITION\tKEY\tSTATE\tFAILURES\tTIME\tLAST ERROR")
		for _, j := range jobs {
			key, at, reason := "-", "-", "-"
			if len(j.Key) > 0 {
				key = string(j.Key[:min(len(j.Key), shownOfValue)])
			}
			if !j.StartTime.IsZero() {
				at = j.StartTime.Local().Format(time.RFC3339)
			} else if !j.DueTime.IsZero() {
				at = j.DueTime.Local().Format(time.RFC3339)
			}
			if j.Reason != "" {
				reason = strconv.Quote(j.Reason)
			}
			printLine(w, "%s\t%s\t%s\t%d\t%s\t%s", shortPosition(j.Position), key, j.State, j.Failures, at, reason)
		}
	})
}
