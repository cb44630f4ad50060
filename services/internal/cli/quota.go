package cli

import (
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// quotaLimit is one limit of a quota, and its flag. It implements pflag.Value.
type quotaLimit struct {
	flag, help string
	size, rate bool
	value      **uint64
}

func quotaLimits(q *sdk.Quota) []quotaLimit {
	return []quotaLimit{
		{"streams", "most streams in the namespace", false, false, &q.Streams},
		{"stored-bytes", "most bytes of records in the namespace, without counting replicas", true, false, &q.StoredBytes},
		{"connections", "most connections with a call or session in progress, on each broker", false, false, &q.Connections},
		{"bytes-in", "bytes appended per second, on each broker", true, true, &q.BytesInPerSecond},
		{"bytes-out", "bytes read per second, on each broker", true, true, &q.BytesOutPerSecond},
		{"requests", "calls and batches per second, on each broker", false, true, &q.RequestsPerSecond},
		{"creations", "streams created per second, on each broker", false, true, &q.CreationsPerSecond},
		{"shards", "most shards of all streams in the namespace", false, false, &q.Shards},
		{"queues", "most queues in the namespace", false, false, &q.Queues},
		{"names", "most names of streams and queues, including deleted ones, which the catalog keeps", false, false, &q.Names},
	}
}

// Set implements pflag.Value.
func (l quotaLimit) Set(text string) error {
	if l.rate {
		text = strings.TrimSuffix(text, "/s")
	}
	if text == "none" {
		text = "0"
	}
	if l.size {
		n, err := unit.ParseSize(text)
		*l.value = new(uint64(n))
		return err
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if *l.value = &n; err != nil {
		return fmt.Errorf("%q is not a whole number or none", text)
	}
	return nil
}

// String implements pflag.Value. It is empty if there is no limit.
func (l quotaLimit) String() string {
	if l.value == nil || *l.value == nil {
		return ""
	}
	if l.size {
		return unit.Size(**l.value) + l.suffix()
	}
	return fmt.Sprint(**l.value) + l.suffix()
}

// Type implements pflag.Value.
func (l quotaLimit) Type() string {
	if l.size {
		return "size"
	}
	return "number"
}

func (l quotaLimit) suffix() string {
	if l.rate {
		return "/s"
	}
	return ""
}

// amount formats a measured use.
func (l quotaLimit) amount(v float64) string {
	if l.size {
		return unit.RoundSize(uint64(v)) + l.suffix()
	}
	return strconv.FormatFloat(math.Round(v*10)/10, 'f', -1, 64) + l.suffix()
}

func quotaCommand() *cobra.Command {
	r := &remote{}
	cmd := &cobra.Command{Use: "quota", Short: "Limit what a namespace may use, and show what it uses", RunE: needVerb}
	r.bindCall(cmd)
	cmd.AddCommand(quotaSet(r), quotaDescribe(r), quotaList(r), quotaDelete(r))
	return cmd
}

func quotaSet(r *remote) *cobra.Command {
	q := new(sdk.Quota)
	cmd := &cobra.Command{
		Use: "set NAMESPACE", Short: "Change the limits of a namespace", Args: cobra.ExactArgs(1),
		Long:    "Change the limits of a namespace. Limits that are not given stay as they are; 0 or none removes one.\nWith tokens, this needs the verb cluster.",
		Example: "  varve quota set logs --streams 100 --stored-bytes 50GiB --bytes-in 10MiB",
		PreRunE: loadFirst,
		RunE: func(cmd *cobra.Command, args []string) error {
			if limitsText(q) == "" {
				return usage("no limit is given: set one, as in --streams 100; see varve quota set --help")
			}
			return setQuota(cmd, r, args[0], q)
		},
	}
	for _, l := range quotaLimits(q) {
		cmd.Flags().Var(l, l.flag, l.help)
	}
	return cmd
}

func quotaDelete(r *remote) *cobra.Command {
	return &cobra.Command{
		Use: "delete NAMESPACE", Short: "Remove all limits of a namespace", Args: cobra.ExactArgs(1),
		Example: "  varve quota delete logs",
		RunE: func(cmd *cobra.Command, args []string) error {
			q := new(sdk.Quota)
			for _, l := range quotaLimits(q) {
				*l.value = new(uint64)
			}
			return setQuota(cmd, r, args[0], q)
		},
	}
}

func setQuota(cmd *cobra.Command, r *remote, namespace string, q *sdk.Quota) error {
	return r.call(cmd, func(c *sdk.Client) error {
		result, err := c.SetQuota(cmd.Context(), namespace, q)
		if err != nil {
			return err
		}
		return printQuota(cmd, r, result)
	})
}

func printQuota(cmd *cobra.Command, r *remote, q *sdk.NamespaceQuota) error {
	text := limitsText(q.GetQuota())
	if text == "" {
		text = "no limits"
	}
	return r.print(cmd, q, func(w io.Writer) { _, _ = fmt.Fprintf(w, "%s: %s\n", q.GetNamespace(), text) })
}

// limitsText lists the limits that are set.
func limitsText(q *sdk.Quota) string {
	if q == nil {
		return ""
	}
	var parts []string
	for _, l := range quotaLimits(q) {
		if *l.value != nil {
			parts = append(parts, l.flag+" "+l.String())
		}
	}
	return strings.Join(parts, ", ")
}

func quotaList(r *remote) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the namespaces that have a quota", Args: cobra.NoArgs,
		Example: "  varve quota list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return r.calls(cmd, func(c *sdk.Client) error {
				ctx, timeout, cancel := r.listing(cmd.Context())
				defer cancel()
				if !r.json {
					printHeading(cmd, cmd.OutOrStdout(), "NAMESPACE: LIMITS")
				}
				for q, err := range paged(timeout, c.Quotas(ctx)) {
					if err == nil {
						err = printQuota(cmd, r, q)
					}
					if err != nil {
						return err
					}
				}
				return nil
			})
		},
	}
}

func quotaDescribe(r *remote) *cobra.Command {
	return &cobra.Command{
		Use: "describe NAMESPACE", Short: "Show a namespace's limits, its use, and how often it was throttled", Args: cobra.ExactArgs(1),
		Long: "Show a namespace's limits, its use, and how often it was throttled. For a limit that applies to each\n" +
			"broker, USED is that of the busiest broker. Requests are counted over all brokers; --json shows each broker.",
		Example: "  varve quota describe logs",
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				status, err := c.GetQuota(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				return r.print(cmd, status, func(w io.Writer) { _, _ = io.WriteString(w, quotaTable(status)) })
			})
		},
	}
}

func quotaTable(status *sdk.QuotaStatus) string {
	if status.Quota == nil {
		status.Quota = new(sdk.Quota)
	}
	lines := []string{"QUOTA\tLIMIT\tUSED\tDELAYED\tREFUSED"}
	measured := map[string]uint64{
		"streams": status.GetStreams(), "stored-bytes": status.GetStoredBytes(),
		"shards": status.GetShards(), "queues": status.GetQueues(), "names": status.GetNames(),
	}
	for _, l := range quotaLimits(status.Quota) {
		sum := sumUsage(status, strings.ReplaceAll(l.flag, "-", "_"))
		limit, used := l.String(), l.amount(sum.GetCurrent())
		if limit == "" {
			limit = "none"
		}
		switch n, ok := measured[l.flag]; {
		case ok:
			used = l.amount(float64(n))
		case limitsText(status.Quota) == "": // Brokers count only for namespaces that have a quota.
			used = "-"
		}
		lines = append(lines, fmt.Sprintf("%s\t%s\t%s\t%d\t%d", l.flag, limit, used, sum.GetDelayed(), sum.GetRefused()))
	}
	lines = append(lines, sharedTable(status)...)
	if live := status.GetStreams() + status.GetQueues(); status.GetNames() > live {
		lines = append(lines, "names includes "+unit.Count(status.GetNames()-live, "deleted name"))
	}
	if n := status.GetUnmeasuredShards(); n > 0 {
		lines = append(lines, "stored-bytes leaves out "+unit.Count(n, "shard")+" of unknown size")
	}
	for _, b := range status.GetBrokers() {
		if b.GetUnknownReason() != "" {
			lines = append(lines, fmt.Sprintf("broker %s did not report: %s", b.GetBroker(), b.GetUnknownReason()))
		}
	}
	return strings.Join(lines, "\n") + "\n"
}

// sharedTable shows each shared limit as it is on the broker where the namespace holds the most of it.
func sharedTable(status *sdk.QuotaStatus) []string {
	var most []*varvev1.SharedUsage
	for _, b := range status.GetBrokers() {
		for i, u := range b.GetShared() {
			if i == len(most) {
				most = append(most, u)
			} else if u.GetBytes() > most[i].GetBytes() {
				most[i] = u
			}
		}
	}
	if len(most) == 0 { // No broker has answered.
		return nil
	}
	lines := []string{"", "SHARED\tLIMIT\tUSED", "catalog\t-\t" + unit.RoundSize(status.GetCatalogBytes())}
	for _, u := range most {
		limit := "none"
		if u.Limit != nil {
			limit = unit.RoundSize(u.GetLimit())
		}
		lines = append(lines, strings.ReplaceAll(u.GetResource(), "_", "-")+"\t"+limit+"\t"+unit.RoundSize(u.GetBytes()))
	}
	return lines
}

// sumUsage returns the highest use of a resource on any broker, and the sums of its counts.
func sumUsage(status *sdk.QuotaStatus, resource string) *varvev1.ResourceUsage {
	sum := new(varvev1.ResourceUsage)
	for _, b := range status.GetBrokers() {
		for _, u := range b.GetResources() {
			if u.GetResource() == resource {
				sum.Current, sum.Delayed, sum.Refused = max(sum.Current, u.GetCurrent()), sum.Delayed+u.GetDelayed(), sum.Refused+u.GetRefused()
			}
		}
	}
	return sum
}
