package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// state is all that `varve cluster status` shows.
type state struct {
	cluster *sdk.ClusterStatus
	brokers []*sdk.Broker
	catalog *sdk.CatalogMembers
	waiting *sdk.WaitingShards
	health  *sdk.ClusterHealth
}

func clusterStatus(r *remote) *cobra.Command {
	var check healthCheck
	cmd := &cobra.Command{
		Use: "status", Short: "Show the brokers, the catalog and the health of the shards", Args: cobra.NoArgs,
		Example: "  varve cluster status\n  varve cluster status --check --json\n  varve cluster status --wait 10m",
		Long: `Show the brokers, the catalog and the health of the shards.

An offline shard takes no appends: it has no quorum, no working leader or no space in the log. An
under-replicated shard works, but has fewer working replicas than it should. An unarchivable
shard cannot be uploaded to the bucket, or has lost objects there. Hibernating shards have
no replicas, and are counted only if they have lost objects.

After a restore, the lines "to do" list the remaining steps. They do not make --check fail,
and neither does a notice, such as that a feed has missed records.

A problem that is marked "near a limit" makes only --check fail, and not --wait or
--min-brokers alone, so that brokers can be restarted with a higher limit. The same holds for a
"delivery problem", which concerns one feed or push, and for a "sign-in problem".

--wait waits only for what can end by itself. If all that is left needs an operator, such as a
lost object or a damaged snapshot, it fails at once. With --json, "problemDetails" gives the kind
of each problem and says how it is treated.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return r.calls(cmd, func(c *sdk.Client) error {
				s, err := check.await(cmd.Context(), r, c)
				if err != nil {
					return err
				}
				if r.json {
					err = s.printJSON(cmd.OutOrStdout())
				} else {
					err = printText(cmd.OutOrStdout(), func(w io.Writer) { s.print(w, colors(cmd.OutOrStdout())) })
				}
				if err != nil || check == (healthCheck{}) {
					return err
				}
				return check.judge(&s)
			})
		},
	}
	check.bind(cmd.Flags())
	return cmd
}

// getState asks about the catalog's members and the brokers at the same time, because each answer waits for a
// broker that hangs. So does the list of waiting shards, which only the JSON form needs.
func getState(ctx context.Context, c *sdk.Client, withWaiting bool) (state, error) {
	var s state
	var brokersErr error
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	asking.Go(func() { s, brokersErr = getBrokersAndShards(ctx, c, withWaiting) })
	members, err := c.CatalogMembers(ctx)
	if err != nil {
		return state{}, err
	}
	if members.GetStopped() { // the other calls need the catalog
		return state{}, fmt.Errorf("the catalog has no quorum: %s; restart the failed members", strings.Join(unhealthyMembers(members), ", "))
	}
	asking.Wait()
	s.catalog = members
	return s, brokersErr
}

func getBrokersAndShards(ctx context.Context, c *sdk.Client, withWaiting bool) (s state, err error) {
	if s.cluster, err = c.ClusterStatus(ctx); err != nil {
		return s, err
	}
	if s.brokers, err = c.Brokers(ctx); err != nil {
		return s, err
	}
	if s.health, err = c.ClusterHealth(ctx); err != nil {
		return s, err
	}
	if !withWaiting {
		return s, nil
	}
	if s.health.GetOfflineShards()+s.health.GetUnderReplicatedShards() == 0 {
		s.waiting = new(sdk.WaitingShards) // No shard lacks a replica, and the list would read every shard's row again.
		return s, nil
	}
	s.waiting, err = c.WaitingShards(ctx)
	return s, err
}

// printJSON writes the answers as one object.
func (s *state) printJSON(w io.Writer) error {
	parts := map[string]proto.Message{
		"cluster": s.cluster, "brokers": &varvev1.ListBrokersResponse{Brokers: s.brokers},
		"catalog": s.catalog, "waiting": s.waiting, "health": s.health,
	}
	out := map[string]json.RawMessage{}
	for name, m := range parts {
		b, err := protojson.MarshalOptions{EmitDefaultValues: name == "health"}.Marshal(m)
		if err != nil {
			return err
		}
		out[name] = b
	}
	return printJSON(w, out)
}

func (s *state) print(w io.Writer, p palette) {
	line := func(label, format string, args ...any) {
		printLine(w, label+"\t"+format, args...)
	}
	c := s.cluster
	line("cluster", "%s, generation %d, format level %d", c.GetCluster(), c.GetGeneration(), c.GetFormatLevel())
	if features := c.GetFeatures(); len(features) > 0 {
		line("features", "%s", strings.Join(features, ", "))
	}
	line("catalog", "%s", describeCatalog(p, s.catalog))
	for _, trouble := range unhealthyMembers(s.catalog) {
		line("", "%s", styled(p.red(escape(trouble))))
	}
	if n := voters(s.catalog.GetMembers()); n < 3 && len(s.brokers) > 2 {
		line("", "%s", styled(p.yellow(tooFewMembers(n))))
	}
	for _, b := range s.brokers {
		line("broker", "%s", describeBroker(p, b))
	}
	h := s.health
	for _, problem := range h.GetProblems() {
		line("problem", "%s", styled(p.yellow(escape(problem))))
	}
	for _, notice := range h.GetNotices() {
		line("notice", "%s", notice)
	}
	for _, shard := range h.GetShards() {
		line("shard", "%s %d is %s", shard.GetShard().GetStream(), shard.GetShard().GetShard(), describeHealth(p, shard))
		for _, reason := range shard.GetReasons() {
			line("", "%s", reason)
		}
	}
	if h.GetMore() {
		line("shard", "only the first %d unhealthy shards are listed", len(h.GetShards()))
	}
	if lag := h.GetArchiveLag().AsDuration().Round(time.Second); lag > 0 {
		line("archive", "the oldest unarchived record is %s old", unit.RoundDuration(lag))
	}
	for _, step := range h.GetSteps() {
		line("to do", "%s", step)
	}
	if b := h.GetBackup(); b.GetVerifiedSnapshot() != "" {
		age := max(time.Since(b.GetVerifiedTime().AsTime()).Round(time.Second), 0)
		line("backup", "the last verified snapshot, %s, is %s old", b.GetVerifiedSnapshot(), unit.RoundDuration(age))
	} else if b != nil {
		line("backup", "no snapshot has been verified yet")
	}
	if f := h.GetLogForecast(); f.GetTimeToFull().AsDuration() > 0 {
		line("log", "would last %s without the bucket (%s writes %s/s)",
			unit.RoundDuration(f.GetTimeToFull().AsDuration()), f.GetBroker(), unit.RoundSize(f.GetBytesPerSecond()))
	}
	printRebalancing(w, h.GetRebalancing())
	line("shards", "%s", styled(countShards(p, h)))
}

// countShards gives the number of shards in each state. Numbers other than zero are coloured.
func countShards(p palette, h *sdk.ClusterHealth) string {
	count := func(n uint64, state string, paint func(string) string) string {
		text := fmt.Sprintf("%d %s", n, state)
		if n == 0 {
			return text
		}
		return paint(text)
	}
	return strings.Join([]string{
		count(h.GetHealthyShards(), "healthy", p.green),
		count(h.GetUnderReplicatedShards(), "under-replicated", p.yellow),
		count(h.GetOfflineShards(), "offline", p.red),
		count(h.GetUnarchivableShards(), "unarchivable", p.red),
	}, ", ")
}

func describeHealth(p palette, s *varvev1.UnhealthyShard) styled {
	var states []string
	if s.GetOffline() {
		states = append(states, p.red("offline"))
	}
	if s.GetUnderReplicated() {
		states = append(states, p.yellow("under-replicated"))
	}
	if s.GetUnarchivable() {
		states = append(states, p.red("unarchivable"))
	}
	return styled(strings.Join(states, " and "))
}
