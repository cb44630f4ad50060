package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// lifetime holds the flags of "stream create" that cannot be changed later.
type lifetime struct {
	contentType string
	ttl         time.Duration
	expiresAt   string
}

func (l *lifetime) bind(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&l.contentType, "content-type", "", "media type that HTTP clients see, such as application/json")
	f.DurationVar(&l.ttl, "ttl", 0, "delete the stream when it has not been read or appended to for this long, such as 1d; --ttl 0 declines the namespace's default")
	f.StringVar(&l.expiresAt, "expires-at", "", "delete the stream at this time, such as 2030-01-31T12:00:00Z")
}

func (l *lifetime) apply(o *sdk.CreateOptions, now time.Time) (err error) {
	if o.ContentType, o.TTL = l.contentType, l.ttl; l.expiresAt == "" {
		return nil
	}
	if l.ttl != 0 {
		return usage("--ttl and --expires-at exclude each other: give one of them")
	}
	if _, err := unit.ParseDuration(l.expiresAt); err == nil {
		return usage("--expires-at %s is a duration: give a date and time, or use --ttl", l.expiresAt)
	}
	if o.ExpiresAt, err = unit.ParseTime(l.expiresAt, now); err != nil {
		return usage("--expires-at: %v", err)
	}
	if !o.ExpiresAt.After(now) {
		return usage("--expires-at %s has passed: give a later time", l.expiresAt)
	}
	return nil
}

// expiryText is empty for a stream that does not expire.
func expiryText(st *sdk.Stream) string {
	if ttl := st.GetTtl(); ttl != nil {
		return "after " + unit.Duration(ttl.AsDuration()) + " without a read or an append"
	}
	if at := st.GetExpireTime(); at != nil {
		return at.AsTime().Format(time.RFC3339)
	}
	return ""
}

func describeLifetime(w io.Writer, st *sdk.Stream) {
	if t := st.GetContentType(); t != "" {
		field(w, "content type", "%s", escape(t))
	}
	if expiry := expiryText(st); expiry != "" {
		field(w, "expires", "%s", expiry)
	}
	if st.GetClosed() {
		field(w, "closed", "yes")
	}
	if st.GetCopying() {
		field(w, "copying", "from Kafka; clients can use it after \"varve migrate promote\"")
	}
}

func streamClose(r *remote) *cobra.Command {
	var token string
	var options sdk.CloseOptions
	cmd := &cobra.Command{
		Use: "close [NAMESPACE/]STREAM", Short: "Close a stream, so that it takes no more records", Args: cobra.ExactArgs(1),
		Long: `Close a stream, so that it takes no more records.

The records stay, and readers that follow the stream end after the last one. A closed stream
cannot be opened again. If the command fails, some shards may be closed: repeat it.`,
		Example: "  varve stream close jobs/42 --yes",
		PreRunE: loadFirst,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := confirm(cmd, "closing %s cannot be undone", args[0]); err != nil {
				return err
			}
			if cmd.Flags().Changed("fence-token") {
				options.FenceToken = &token
			}
			return r.call(cmd, func(c *sdk.Client) error {
				st, err := c.CloseStream(cmd.Context(), args[0], options)
				if err != nil {
					return err
				}
				return r.print(cmd, st, func(w io.Writer) {
					_, _ = fmt.Fprintf(w, "closed %s, incarnation %d\n", st.GetName(), st.GetIncarnation())
				})
			})
		},
	}
	cmd.Flags().StringVar(&token, "fence-token", "", "close only shards that have this fence token; a strict fence requires it")
	cmd.Flags().Uint64Var(&options.Incarnation, "incarnation", 0, "close the stream only if it has this incarnation, and not a later stream of the same name")
	return asksFirst(cmd)
}
