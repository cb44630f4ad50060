package cli

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// feedFlags are the flags with which "stream create" creates a feed.
type feedFlags struct {
	patterns []string
	values   bool
}

func (f *feedFlags) bind(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&f.patterns, "feed", nil, "copy the new records of the namespace's streams that match this `pattern`, such as 'chat/*'; can be repeated")
	cmd.Flags().BoolVar(&f.values, "feed-values", true, "copy values and headers; with --feed-values=false a copy has only the position and key of its original")
}

// check refuses the flags that would have no effect. It must run before the environment is loaded.
func (f *feedFlags) check(cmd *cobra.Command) error {
	if f.patterns == nil {
		if cmd.Flags().Changed("feed-values") {
			return usage("--feed-values needs --feed")
		}
		return nil
	}
	for name := range strings.FieldsSeq("compact table compaction-lag max-compaction-lag delete-retention index-bytes " +
		"ttl expires-at content-type ack-archive max-batch-bytes producers-max") {
		if flag := cmd.Flags().Lookup(name); flag.Value.String() != flag.DefValue {
			return usage("a feed cannot have --%s: it takes no appends, is not compacted and does not expire", name)
		}
	}
	return nil
}

// create creates a feed, or without patterns an ordinary stream.
func (f *feedFlags) create(cmd *cobra.Command, c *sdk.Client, name string, o sdk.CreateOptions) (*sdk.Stream, error) {
	if f.patterns == nil {
		return c.CreateStream(cmd.Context(), name, o)
	}
	st, err := c.CreateFeed(cmd.Context(), name, f.patterns, sdk.FeedOptions{Shards: o.Shards, Settings: o.Settings, RequestID: o.RequestID, OmitValues: !f.values})
	warnOfNamespaceInPattern(cmd, st)
	return st, err
}

func warnOfNamespaceInPattern(cmd *cobra.Command, st *sdk.Stream) {
	namespace, _, _ := strings.Cut(st.GetName(), "/")
	for _, pattern := range st.GetFeed().GetPatterns() {
		if rest, found := strings.CutPrefix(pattern, namespace+"/"); found {
			warnf(cmd.ErrOrStderr(), "a pattern does not include the namespace, so this one matches %s/%s; for %[2]s, run: varve stream update %s --feed '%s'",
				namespace, pattern, st.GetName(), rest)
		}
	}
}

// sourcesText returns the patterns of a feed with their namespace, or "" for another stream.
func sourcesText(st *sdk.Stream) string {
	namespace, _, _ := strings.Cut(st.GetName(), "/")
	var parts []string
	for _, pattern := range st.GetFeed().GetPatterns() {
		parts = append(parts, namespace+"/"+pattern)
	}
	if st.GetFeed().GetOmitValues() {
		parts = append(parts, "without values")
	}
	return escape(strings.Join(parts, ", "))
}

func describeFeed(w io.Writer, d *varvev1.DescribeFeedResponse) {
	if d == nil {
		return
	}
	lag, missed := "none", "none"
	l := d.GetLag()
	switch {
	case l.GetSources() > 0:
		lag = fmt.Sprintf("%s in %s", unit.Count(l.GetRecords(), "record"), unit.Count(l.GetSources(), "source shard"))
		if l.GetAge() != nil {
			lag += "; the oldest is " + unit.RoundDuration(l.GetAge().AsDuration()) + " old"
		}
	case l.GetIncomplete() || d.GetPartial():
		lag = "unknown"
	}
	if l.GetIncomplete() {
		lag += "; not all sources are counted yet"
	}
	if d.GetPartial() {
		missed = "unknown"
	}
	if m := d.GetMissed(); m.GetDeleted()+m.GetRemoved() > 0 {
		missed = fmt.Sprintf("%s of deleted sources, and %d trimmed or compacted; last from %s at %s",
			unit.Count(m.GetDeleted(), "record"), m.GetRemoved(), m.GetLastSource(), m.GetLastTime().AsTime().Format(time.RFC3339))
	}
	printLine(w, "lag\t%s", lag)
	if d.GetPaused() {
		printLine(w, "paused\tyes; resume it with: varve stream update %s --feed-paused=false", d.GetStream().GetName())
	} else if why := d.GetLag().GetError(); why != "" {
		printLine(w, "copying fails\t%s", why)
	}
	printLine(w, "missed\t%s", missed)
	if d.GetPartial() {
		printLine(w, "partial\tsome brokers did not answer, so the lag and the missed records may be too low")
	}
}
