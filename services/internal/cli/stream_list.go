package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

const (
	unknownFigure = "unknown"
	listFlushRows = 200 // A list is aligned and printed in blocks of this many rows.
)

// lsCommand is "stream list" at the top level.
func lsCommand() *cobra.Command {
	r := &remote{}
	cmd := streamList(r)
	cmd.Use, cmd.Short = "ls [NAMESPACE]", `List streams; the same as "stream list"`
	cmd.Example = strings.ReplaceAll(cmd.Example, "stream list", "ls")
	r.bindCall(cmd)
	return cmd
}

func streamList(r *remote) *cobra.Command {
	var prefix string
	var folders bool
	cmd := &cobra.Command{
		Use: "list [NAMESPACE]", Short: "List streams with their records, size, last append, retention and expiry", Args: cobra.MaximumNArgs(1),
		Long: `List the streams of a namespace, or of all namespaces, with their records, size, last
append, retention and expiry. No stream is woken. A figure that cannot be determined is shown as
"unknown"; in JSON it is absent, and unknownReason says why.

With --folders, a slash in a name ends the name of a folder, and only the streams and folders
directly under the prefix are listed. The namespaces are the folders at the top. In JSON, a
folder is an object with the single field "folder".`,
		Example: "  varve stream list\n  varve stream list logs --prefix web/ --json\n  varve stream list app --prefix users/ --folders",
		RunE: func(cmd *cobra.Command, args []string) error {
			namespace := strings.TrimSuffix(strings.Join(args, ""), "/")
			return r.calls(cmd, func(c *sdk.Client) error {
				ctx, timeout, cancel := r.listing(cmd.Context())
				defer cancel()
				out := newStreamTable(cmd.OutOrStdout(), r.json)
				for entry, err := range paged(timeout, listEntries(ctx, c, namespace, prefix, folders)) {
					if namespace != "" && errors.Is(err, sdk.ErrNotFound) {
						err = fmt.Errorf("%w: create it first with `varve namespace create %s`, or run `varve namespace list`", err, namespace)
					}
					if err == nil {
						err = out.addEntry(entry)
					}
					if err != nil {
						return errors.Join(err, out.w.Flush())
					}
				}
				return out.w.Flush()
			})
		},
	}
	cmd.Flags().StringVar(&prefix, "prefix", "", `list only names that begin with this; without a NAMESPACE it is compared with "namespace/name"`)
	cmd.Flags().BoolVar(&folders, "folders", false, "list a folder in place of the streams in it")
	return cmd
}

// streamTable prints a list of streams: as a table with a header on a terminal, and otherwise as
// one self-describing line for each stream.
type streamTable struct {
	w              *tabwriter.Writer
	json, terminal bool
	rows           int
}

func newStreamTable(w io.Writer, asJSON bool) *streamTable {
	return &streamTable{w: tabwriter.NewWriter(w, 0, 4, 2, ' ', 0), json: asJSON, terminal: isTerminal(w)}
}

func (t *streamTable) add(s *sdk.StreamStats) (err error) {
	st, c := s.GetStream(), s.GetContents()
	name, retention := escape(st.GetName()), retentionText(st.GetEffective())
	switch {
	case t.json:
		err = printStreamJSON(t.w, s, nil)
	case t.terminal:
		if st.GetFeed() != nil {
			name += " (feed)"
		}
		t.beginRow()
		_, err = fmt.Fprintf(t.w, "%s\t%d\t%s\t%s\t%s\t%s\t%s\n", name, st.GetShards(), recordsText(c), bytesText(c), lastAppendText(c), retention, cmp.Or(expiryText(st), "never"))
	default:
		if expiry := expiryText(st); expiry != "" {
			retention += "\texpires " + expiry
		}
		if st.GetFeed() != nil {
			retention += "\tfeed of " + sourcesText(st)
		}
		_, err = fmt.Fprintf(t.w, "%s\tshards %d\tincarnation %d\tcreated %s\trecords %s\tbytes %s\tlast append %s\tretention %s\n", name, st.GetShards(),
			st.GetIncarnation(), st.GetCreateTime().AsTime().Format(time.RFC3339), recordsText(c), bytesText(c), lastAppendText(c), retention)
	}
	if err != nil {
		return err
	}
	return t.endRow()
}

// beginRow prints the header of a terminal's table before the first row of each block.
func (t *streamTable) beginRow() {
	if t.rows%listFlushRows == 0 {
		field(t.w, "STREAM", "SHARDS\tRECORDS\tBYTES\tLAST APPEND\tRETENTION\tEXPIRES")
	}
}

// endRow prints a block once it is full.
func (t *streamTable) endRow() error {
	t.rows++
	if t.rows%listFlushRows != 0 {
		return nil
	}
	return t.w.Flush()
}

func recordsText(c *varvev1.Contents) string {
	if c == nil || c.Records == nil {
		return unknownFigure
	}
	return strconv.FormatUint(c.GetRecords(), 10)
}

func bytesText(c *varvev1.Contents) string {
	if c == nil || c.Bytes == nil {
		return unknownFigure
	}
	return unit.RoundSize(c.GetBytes())
}

func lastAppendText(c *varvev1.Contents) string {
	switch {
	case c.GetLastAppendTime() != nil:
		return c.GetLastAppendTime().AsTime().Format(time.RFC3339)
	case recordsText(c) == "0":
		return "none"
	}
	return unknownFigure
}

// jsonObject holds the fields of several messages.
type jsonObject map[string]json.RawMessage

func (o jsonObject) merge(messages ...proto.Message) error {
	for _, m := range messages {
		b, err := protojson.Marshal(m)
		if err == nil {
			err = json.Unmarshal(b, &o)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// printStreamJSON prints the fields of a stream, its contents and its feed, which may be nil, as one object. The figures of
// the shards are in "shardStats", because the stream's field "shards" is their number.
func printStreamJSON(w io.Writer, s *sdk.StreamStats, feed *varvev1.DescribeFeedResponse) error {
	object := jsonObject{}
	if err := object.merge(&sdk.StreamStats{Shards: s.GetShards()}); err != nil {
		return err
	}
	if shards, ok := object["shards"]; ok {
		object["shardStats"] = shards
	}
	if err := object.merge(s.GetStream(), s.GetContents(), feed); err != nil {
		return err
	}
	delete(object, "stream") // The description of a feed repeats it.
	return printJSON(w, object)
}

func streamDescribe(r *remote) *cobra.Command {
	return &cobra.Command{
		Use: "describe [NAMESPACE/]STREAM", Short: "Show a stream's settings, records, size and shards", Args: cobra.ExactArgs(1),
		Long:    "Show a stream's settings, records, size and last append, and the offsets of its shards.\nFor a feed, also show its lag and the records that it has missed. The stream is not woken.",
		Example: "  varve stream describe orders",
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				s, err := c.StreamStats(cmd.Context(), args[0])
				var feed *varvev1.DescribeFeedResponse
				if err == nil && s.GetStream().GetFeed() != nil {
					feed, err = c.DescribeFeed(cmd.Context(), args[0])
				}
				if err != nil {
					return err
				}
				if r.json {
					return printStreamJSON(cmd.OutOrStdout(), s, feed)
				}
				return r.print(cmd, s, func(w io.Writer) {
					describeStream(w, s.GetStream())
					describeFeed(w, feed)
					describeContents(w, s)
				})
			})
		},
	}
}

func describeStream(w io.Writer, st *sdk.Stream) {
	field(w, "stream", "%s", escape(st.GetName()))
	field(w, "incarnation", "%d", st.GetIncarnation())
	field(w, "shards", "%d", st.GetShards())
	field(w, "created", "%s", st.GetCreateTime().AsTime().Format(time.RFC3339))
	if st.GetFeed() != nil {
		field(w, "feed of", "%s", sourcesText(st))
	}
	describeLifetime(w, st)
	describeSettings(w, st.GetEffective())
}

func describeContents(w io.Writer, s *sdk.StreamStats) {
	field(w, "records", "%s", recordsText(s.GetContents()))
	field(w, "bytes", "%s", bytesText(s.GetContents()))
	field(w, "last append", "%s", lastAppendText(s.GetContents()))
	for _, hold := range s.GetHolds() {
		field(w, "hold", "%s", escape(hold))
	}
	for _, shard := range s.GetShards() {
		var parts []string
		if first, next := shard.GetFirstOffset(), shard.GetNextOffset(); shard.NextOffset != nil {
			parts = append(parts, fmt.Sprintf("%s, first offset %d, next offset %d", unit.Count(next-first, "record"), first, next))
		}
		if shard.GetHibernating() {
			parts = append(parts, "hibernating")
		}
		if why := shard.GetContents().GetUnknownReason(); why != "" {
			parts = append(parts, unknownFigure+": "+escape(why))
		}
		field(w, fmt.Sprint("shard ", shard.GetShard()), "%s", strings.Join(parts, ", "))
	}
}
