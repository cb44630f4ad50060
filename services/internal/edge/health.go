package edge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/health"
)

// healthService answers HealthService.
type healthService struct{ *Server }

// Monitor returns the monitor behind the health calls.
func (s *Server) Monitor() *health.Monitor { return s.monitor }

func (s *healthService) GetClusterHealth(ctx context.Context, r *varvev1.GetClusterHealthRequest) (*varvev1.GetClusterHealthResponse, error) {
	if err := s.admit(ctx, Access{Verb: VerbAdmin}); err != nil {
		return nil, err
	}
	if r.GetLimit() > waitingMost {
		return nil, meta.Invalidf("limit %d is too large: the maximum is %d", r.GetLimit(), waitingMost)
	}
	c, err := s.monitor.Cluster(ctx, cmp.Or(int(r.GetLimit()), waitingDefault))
	if err != nil {
		return nil, err
	}
	out := &varvev1.GetClusterHealthResponse{
		HealthyShards: uint64(c.Healthy), OfflineShards: uint64(c.Offline), UnderReplicatedShards: uint64(c.UnderReplicated),
		UnarchivableShards: uint64(c.Unarchivable), More: c.More, Problems: c.Problems, ArchiveLag: durationpb.New(c.ArchiveLag),
	}
	for _, shard := range c.Shards {
		out.Shards = append(out.Shards, &varvev1.UnhealthyShard{
			Shard: shardNameOut(shard.ID), Offline: shard.Offline, UnderReplicated: shard.UnderReplicated, Unarchivable: shard.Unarchivable, Reasons: shard.Reasons,
		})
	}
	return out, nil
}

func (s *healthService) GetBrokerHealth(ctx context.Context, _ *varvev1.GetBrokerHealthRequest) (*varvev1.GetBrokerHealthResponse, error) {
	if err := s.admit(ctx, Access{Verb: VerbAdmin}); err != nil {
		return nil, err
	}
	r := s.monitor.Report()
	out := &varvev1.GetBrokerHealthResponse{Member: member(r.Member), Problems: r.Problems, ArchiveLag: durationpb.New(r.ArchiveLag)}
	for _, id := range slices.SortedFunc(maps.Keys(r.Shards), meta.ShardID.Compare) {
		shard := r.Shards[id]
		out.Shards = append(out.Shards, &varvev1.ShardReport{
			Shard: shardNameOut(id), Faulty: faultsOut(shard.Faulty), Lagging: faultsOut(shard.Lagging), ArchiveError: shard.ArchiveError,
		})
	}
	return out, nil
}

// askHealth gets the report of another broker.
func (s *Server) askHealth(ctx context.Context, of catalog.BrokerRow) (health.Report, error) {
	if len(of.Addresses) == 0 {
		return health.Report{}, errors.New("it advertises no address")
	}
	base, plain := "http://"+of.Addresses[0], connect.WithAcceptCompression("gzip", nil, nil)
	r, err := varvev1connect.NewHealthServiceClient(s.leaders, base, plain).GetBrokerHealth(ctx, &varvev1.GetBrokerHealthRequest{})
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		// The first release reports only its own untrusted replicas.
		var old *varvev1.ListWaitingShardsResponse
		old, err = varvev1connect.NewClusterServiceClient(s.leaders, base, plain).ListWaitingShards(ctx, &varvev1.ListWaitingShardsRequest{Own: true})
		r = &varvev1.GetBrokerHealthResponse{Member: member(meta.Member{Broker: of.ID, Storage: of.Storage})}
		for _, w := range old.GetShards() {
			name := &varvev1.ShardName{Stream: w.GetStream(), Incarnation: w.GetIncarnation(), Shard: w.GetShard()}
			r.Shards = append(r.Shards, &varvev1.ShardReport{Shard: name, Faulty: w.GetMissing()})
		}
	}
	if err != nil {
		return health.Report{}, fmt.Errorf("calling %s: %w", of.Addresses[0], err)
	}
	report := health.Report{
		Member: memberIn(r.GetMember()), Shards: map[meta.ShardID]health.ShardReport{}, Problems: r.GetProblems(), ArchiveLag: r.GetArchiveLag().AsDuration(),
	}
	for _, shard := range r.GetShards() {
		name, err := meta.ParseStreamName(shard.GetShard().GetStream())
		if err != nil {
			return health.Report{}, fmt.Errorf("report from %s: %w", of.Addresses[0], err)
		}
		id := meta.ShardID{Stream: name, Incarnation: meta.Incarnation(shard.GetShard().GetIncarnation()), Shard: shard.GetShard().GetShard()}
		report.Shards[id] = health.ShardReport{Faulty: faultsIn(shard.GetFaulty()), Lagging: faultsIn(shard.GetLagging()), ArchiveError: shard.GetArchiveError()}
	}
	return report, nil
}

func shardNameOut(id meta.ShardID) *varvev1.ShardName {
	return &varvev1.ShardName{Stream: id.Stream.String(), Incarnation: uint64(id.Incarnation), Shard: id.Shard}
}

func faultsOut(faults []health.Fault) (out []*varvev1.MissingCopy) {
	for _, f := range faults {
		out = append(out, &varvev1.MissingCopy{Member: member(f.Member), Reason: f.Reason})
	}
	return out
}

func faultsIn(list []*varvev1.MissingCopy) (faults []health.Fault) {
	for _, m := range list {
		faults = append(faults, health.Fault{Member: memberIn(m.GetMember()), Reason: m.GetReason()})
	}
	return faults
}

func memberIn(m *varvev1.ShardMember) meta.Member {
	storage, _ := meta.ParseStorageID(m.GetStorage()) // a malformed id matches no member
	return meta.Member{Broker: meta.BrokerID(m.GetBroker()), Storage: storage}
}

// readyz answers GET /readyz.
func (s *Server) readyz(w http.ResponseWriter, _ *http.Request) {
	reasons, warnings := s.monitor.Readiness()
	writeReadiness(w, reasons, warnings)
}

// writeReadiness writes "ok" or the reasons for not being ready, and then the warnings, one on each line.
func writeReadiness(w http.ResponseWriter, reasons, warnings []string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	var text []byte
	if len(reasons) == 0 {
		text = []byte("ok\n")
	} else {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	for _, reason := range reasons {
		text = fmt.Appendf(text, "not ready: %s\n", reason)
	}
	for _, warning := range warnings {
		text = fmt.Appendf(text, "warning: %s\n", warning)
	}
	_, _ = w.Write(text) // the client has gone
}
