package cli

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/textfile"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// The flags of "queue push" that change settings, and those that concern the secret.
var (
	pushSettingFlags = []string{
		"url", "concurrency", "call-timeout", "header", "header-file", "no-headers", "content-type", "filter",
		"lease", "max-attempts", "max-unfinished", "job-timeout", "ordered", "backoff", "max-backoff", "rate-limit", "outage-grace", "expire-jobs",
	}
	pushSecretFlags = []string{"secret-file", "rotate-secret", "overlap"}
)

type pushFlags struct {
	queueFlags
	options        sdk.PushOptions
	secretFile     string
	headers        pushHeaderFlags
	rotate, remove bool
	overlap        time.Duration
}

func queuePush() *cobra.Command {
	f := &pushFlags{queueFlags: queueFlags{mayAsk: true}}
	cmd := &cobra.Command{
		Use:   "push [NAMESPACE/]STREAM --group GROUP",
		Short: "Send a queue's jobs to a URL, in place of workers",
		Long: `Make the brokers send each job of a queue to a URL, or change the settings that are given. A
new queue begins at the stream's first record. An answer with a 2xx status finishes the job. With
another URL than before, --filter must be the filter that the queue has.

The brokers' --push-allow must list the host; "varve dev" allows loopback. Calls are signed by
the Standard Webhooks specification, with a secret that is shown only once.

--header and --header-file together replace all of the push's own headers. Their values are never
shown again. Prefer the file for a token, because other users of a machine can see arguments.`,
		Example: `  varve queue push jobs --group mail --ordered --url http://localhost:8000/mail
  varve queue push jobs --group mail --rotate-secret --overlap 1h
  varve queue push jobs --group mail --remove`,
		Args:        cobra.RangeArgs(1, 2),
		Annotations: ifInterrupted("some shards may be unchanged; run the command again, and use --rotate-secret if you have no secret then"),
		PreRunE:     f.check,
	}
	flags := cmd.Flags()
	flags.StringVar(&f.options.URL, "url", "", "set the http or https URL that gets a POST for each job")
	flags.IntVar(&f.options.Concurrency, "concurrency", 0, "set the most calls at once for each shard, 1 to 1000 (16 in a new push)")
	flags.DurationVar(&f.options.Timeout, "call-timeout", 0, "set the longest time for one call, 100ms to 15m (30s in a new push)")
	flags.StringVar(&f.secretFile, "secret-file", "", `file with the secret to use instead of a random one: "whsec_" and 24 to 64 bytes in base64`)
	flags.BoolVar(&f.rotate, "rotate-secret", false, "replace the secret")
	flags.DurationVar(&f.overlap, "overlap", 24*time.Hour, "with --rotate-secret, also sign calls with the previous secret for this long, 0 to 7d")
	flags.BoolVar(&f.remove, "remove", false, "remove the URL and the secret; the queue and its jobs stay, for workers")
	flags.StringVar(&f.options.ContentType, "content-type", "", "set the Content-Type of every call; --content-type '' chooses one from each value, as a new push does")
	f.headers.bind(flags)
	run.MarkPaths(flags, "secret-file", "header-file")
	bindQueueSettings(cmd, &f.options.Settings)
	return f.onQueue(cmd, func(ctx context.Context, q *sdk.Queue, args []string) error {
		switch err := f.readSecret(); {
		case err != nil:
			return err
		case f.rotate:
			return f.rotateSecret(cmd, q)
		case !f.remove:
			return f.configure(cmd, q, args[0])
		}
		if err := q.DeletePush(ctx); err != nil {
			return err
		}
		return f.result(cmd, map[string]any{"group": f.group}, "removed the push of queue", f.group, "of", qualifyStream(args[0]))
	})
}

func (f *pushFlags) check(cmd *cobra.Command, _ []string) error {
	given := cmd.Flags().Changed
	switch settings := slices.ContainsFunc(pushSettingFlags, given); {
	case f.remove && (settings || slices.ContainsFunc(pushSecretFlags, given)):
		return usage("--remove cannot be combined with other changes")
	case f.rotate && settings:
		return usage("--rotate-secret cannot be combined with settings: change those with a second command")
	case given("overlap") && !f.rotate:
		return usage("--overlap needs --rotate-secret")
	case !settings && !f.rotate && !f.remove:
		return usage("say what to do: give --url or another setting, --rotate-secret or --remove")
	case given("url") && f.options.URL == "":
		return usage("--url is empty: to remove the push, use --remove")
	case given("secret-file") && f.secretFile == "":
		return usage("--secret-file is empty: name a file")
	case given("concurrency") && f.options.Concurrency <= 0:
		return usage("--concurrency must be greater than 0")
	case given("call-timeout") && f.options.Timeout <= 0:
		return usage("--call-timeout must be greater than 0")
	case f.overlap < 0:
		return usage("--overlap must not be negative")
	}
	f.options.DetectContentType = given("content-type") && f.options.ContentType == ""
	return checkQueueSettings(cmd, &f.options.Settings)
}

func (f *pushFlags) readSecret() error {
	if f.secretFile == "" || f.options.Secret != "" { // The file may be a pipe, which can be read only once.
		return nil
	}
	data, err := textfile.Read(f.secretFile)
	if err != nil { // The path is left out, because it may be the secret itself.
		return usage("cannot read --secret-file: %w", errors.Unwrap(err))
	}
	if f.options.Secret = strings.TrimSpace(string(data)); !strings.HasPrefix(f.options.Secret, "whsec_") {
		return usage(`--secret-file must hold "whsec_" followed by 24 to 64 bytes in base64`)
	}
	return nil
}

func (f *pushFlags) configure(cmd *cobra.Command, q *sdk.Queue, stream string) (err error) {
	if f.options.Headers == nil { // They are read only once, as the secret is.
		if f.options.Headers, err = f.headers.read(cmd.Flags()); err != nil {
			return err
		}
	}
	r, err := q.ConfigurePush(cmd.Context(), f.options)
	if err != nil {
		return err
	}
	if r.GetSettings().GetPaused() {
		warnf(cmd.ErrOrStderr(), "the queue is paused, so nothing is sent until you run `varve queue resume %s`", queueArguments(stream, f.group))
	}
	for _, warning := range r.GetWarnings() {
		warnf(cmd.ErrOrStderr(), "%s", warning)
	}
	r.Secret = f.shown(r.GetSecret())
	return f.print(cmd, r, func(w io.Writer) {
		printLine(w, "queue\t%s on %s", f.group, qualifyStream(stream))
		describePush(w, &varvev1.DescribePushResponse{Push: r.GetPush()}, queueArguments(stream, f.group))
		if filter := r.GetSettings().GetFilter(); filter != "" {
			printLine(w, "filter\t%s", filter)
		}
		describeSecret(w, r.GetSecret())
	})
}

func (f *pushFlags) rotateSecret(cmd *cobra.Command, q *sdk.Queue) error {
	o := sdk.RotateOptions{Secret: f.options.Secret, Overlap: f.overlap}
	if f.overlap == 0 {
		o.Overlap = -1
	}
	secret, err := q.RotatePushSecret(cmd.Context(), o)
	secret = f.shown(secret)
	if err != nil {
		if secret == "" || sdk.AppliedOf(err) == sdk.AppliedNo {
			return err
		}
		warnf(cmd.ErrOrStderr(), "the new secret may be in use already: repeat the command with it in --secret-file, so that the previous one keeps its overlap")
	}
	return errors.Join(err, f.print(cmd, &varvev1.RotatePushSecretResponse{Secret: secret}, func(w io.Writer) {
		printLine(w, "overlap\t%s", unit.Duration(f.overlap))
		describeSecret(w, secret)
	}))
}

// shown keeps a secret that came from a file out of the output.
func (f *pushFlags) shown(secret string) string {
	if f.secretFile != "" {
		return ""
	}
	return secret
}

func describeSecret(w io.Writer, secret string) {
	if secret != "" {
		printLine(w, "secret\t%s\n\tsave it now, because it is not shown again", secret)
	}
}

func describePush(w io.Writer, d *varvev1.DescribePushResponse, arguments string) {
	p := d.GetPush()
	if p == nil {
		return
	}
	printLine(w, "push\t%s", p.GetUrl())
	printLine(w, "calls\tat most %d at once for each shard, timeout %s", p.GetConcurrency(), unit.Duration(p.GetTimeout().AsDuration()))
	if names := p.GetHeaderNames(); len(names) > 0 {
		printLine(w, "headers\t%s", strings.Join(names, ", "))
	}
	if p.GetContentType() != "" {
		printLine(w, "content type\t%s", p.GetContentType())
	}
	if d.GetPausedByRestore() {
		printLine(w, "paused\tby a restore or an undelete; run `varve queue resume %s` to call the URL from this cluster", arguments)
	}
	if t := d.GetOverlapEndTime(); t != nil {
		printLine(w, "previous secret\talso signs until %s", t.AsTime().Local().Format(time.RFC3339))
	}
	if t := d.GetLastSuccessTime(); t != nil {
		printLine(w, "last success\t%s", t.AsTime().Local().Format(time.RFC3339))
	}
	if d.GetLastError() != "" {
		printLine(w, "last error\t%s: %s", d.GetLastErrorTime().AsTime().Local().Format(time.RFC3339), d.GetLastError())
	}
}
