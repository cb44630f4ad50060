package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
)

func streamCommand() *cobra.Command {
	r := &remote{}
	cmd := &cobra.Command{Use: "stream", Short: "Create, list, describe, update, close and delete streams", RunE: needVerb}
	r.bindCall(cmd)
	cmd.AddCommand(streamCreate(r), streamList(r), streamDescribe(r), streamUpdate(r), streamClose(r), streamDelete(r), streamUndelete(r), streamRepair(r))
	return cmd
}

// needVerb refuses a command that only groups others.
func needVerb(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return usage("%s has no command %q: see %s --help", cmd.CommandPath(), args[0], cmd.CommandPath())
	}
	return usage("say what to do: see %s --help", cmd.CommandPath())
}

func streamCreate(r *remote) *cobra.Command {
	var shards uint32
	var s settings
	var request string
	var life lifetime
	var feed feedFlags
	cmd := &cobra.Command{
		Use: "create [NAMESPACE/]STREAM", Short: "Create a stream", Args: cobra.ExactArgs(1),
		Long: `Create a stream.

A name has 1 to 249 characters of A-Z a-z 0-9 . _ - : @ = +, in parts separated by "/". The
first part is the namespace. A name without a slash lies in the namespace "default".

With --compact, the stream keeps the newest record of each key, and a null value deletes its key.
Every record needs a key. The retention of the namespace does not apply; only the stream's own does.

With --ttl or --expires-at, the stream deletes itself with all its records.

With --feed, the brokers copy the new records of all matching streams of the namespace into this
one. A pattern is a name without the namespace, in which * matches any characters. A feed takes
no other appends, cannot gain shards, and keeps its records for 7 days by default.`,
		Example: "  varve stream create orders\n  varve stream create logs/web --shards 4 --retention-age 7d\n  varve stream create users --compact\n  varve stream create chat/room-1 --ttl 1d\n" +
			"  varve stream create app/all-chats --feed 'chat/*' --shards 4",
		PreRunE: func(cmd *cobra.Command, _ []string) error { return cmp.Or(feed.check(cmd), load(cmd, "")) },
		RunE: func(cmd *cobra.Command, args []string) error {
			options := sdk.CreateOptions{Shards: shards, Settings: s.message(cmd), RequestID: request, NoDefaultTTL: cmd.Flags().Changed("ttl")}
			if err := life.apply(&options, time.Now()); err != nil {
				return err
			}
			return r.call(cmd, func(c *sdk.Client) error {
				st, err := feed.create(cmd, c, args[0], options)
				if err != nil {
					return withFlagNames(err)
				}
				return r.print(cmd, st, func(w io.Writer) {
					printLine(w, "created %s, incarnation %d", st.GetName(), st.GetIncarnation())
					if st.GetFeed() != nil {
						printLine(w, "it is a feed of %s; retention %s", sourcesText(st), retentionText(st.GetEffective()))
					}
				})
			})
		},
	}
	cmd.Flags().Uint32Var(&shards, "shards", 0, "number of shards, 1 to 256; 0 uses the namespace's default")
	cmd.Flags().StringVar(&request, "request-id", "", "any text; repeating the command with the same id succeeds instead of reporting that the stream exists")
	cmd.Flags().BoolVar(&s.compact, "compact", false, "keep only the newest record of each key; only a Kafka client can change this later")
	life.bind(cmd)
	feed.bind(cmd)
	s.bind(cmd, "namespace")
	s.bindUnlimited(cmd)
	s.bindCompaction(cmd)
	return cmd
}

func streamUpdate(r *remote) *cobra.Command {
	var s settings
	var shards uint32
	var patterns []string
	var paused bool
	cmd := &cobra.Command{
		Use: "update [NAMESPACE/]STREAM", Short: "Change a stream's settings, or add shards", Args: cobra.ExactArgs(1),
		Long: `Change a stream's settings, or add shards.

If a shorter retention would delete records now, the command says how many, and asks first.

With --shards, no record moves, but most keys go to other shards afterwards. Shards cannot be
removed, and a compacted stream cannot gain any.

--feed replaces all patterns of a feed. A stream that begins to match is copied from now on, as
by a new feed. The copies of one that no longer matches stay. The command asks before it removes
a pattern from a feed that is behind.`,
		Example: "  varve stream update orders --retention-age 30d\n  varve stream update orders --shards 8\n" +
			"  varve stream update app/all-chats --feed 'chat/*' --feed 'support/*'",
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.calls(cmd, func(c *sdk.Client) error {
				var st *sdk.Stream
				// Each change has its own question, so that one answer confirms only the loss that it was told of.
				change := func(do func(context.Context) (*sdk.Stream, error)) error {
					return r.asking(cmd, func(ctx context.Context) (err error) {
						st, err = do(ctx)
						return err
					})
				}
				err := change(func(ctx context.Context) (*sdk.Stream, error) {
					return c.UpdateStream(ctx, args[0], s.message(cmd), 0, 0)
				})
				warnUnsaved(cmd, st.GetUnsaved())
				if err == nil && patterns != nil {
					err = change(func(ctx context.Context) (*sdk.Stream, error) { return c.SetFeedPatterns(ctx, args[0], patterns) })
					warnOfNamespaceInPattern(cmd, st)
				}
				if errors.Is(err, errDeclined) && patterns != nil {
					return errors.New("the patterns were not changed")
				}
				if err == nil && cmd.Flags().Changed("feed-paused") {
					err = change(func(ctx context.Context) (*sdk.Stream, error) { return c.SetFeedPaused(ctx, args[0], paused) })
				}
				// The shards come last, because they cannot be taken back if a setting is refused.
				if err == nil && cmd.Flags().Changed("shards") {
					incarnation := st.GetIncarnation()
					err = change(func(ctx context.Context) (*sdk.Stream, error) { return c.GrowStream(ctx, args[0], shards, incarnation) })
				}
				if err != nil {
					return withFlagNames(err)
				}
				return r.print(cmd, st, func(w io.Writer) { describeStream(w, st) })
			})
		},
	}
	cmd.Flags().Uint32Var(&shards, "shards", 0, "add shards until the stream has this number, at most 256")
	cmd.Flags().BoolVar(&paused, "feed-paused", false, "make a feed stop copying; with --feed-paused=false it catches up")
	cmd.Flags().StringArrayVar(&patterns, "feed", nil, "make a feed copy the streams that match this `pattern`, in place of its present ones; can be repeated")
	s.bind(cmd, "namespace")
	s.bindUnlimited(cmd)
	s.bindCompaction(cmd)
	return asksFirst(cmd)
}
