package connect

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/security/access"
)

// healthService answers HealthService.
type healthService struct{ *Server }

func (s *healthService) GetClusterHealth(ctx context.Context, r *varvev1.GetClusterHealthRequest) (*varvev1.GetClusterHealthResponse, error) {
	c, err := s.api.Cluster.Health(ctx, callerOf(ctx), r.GetLimit())
	if err != nil {
		return nil, err
	}
	out := &varvev1.GetClusterHealthResponse{
		HealthyShards: uint64(c.Healthy), OfflineShards: uint64(c.Offline), UnderReplicatedShards: uint64(c.UnderReplicated),
		UnarchivableShards: uint64(c.Unarchivable), More: c.More, ArchiveLag: durationpb.New(c.ArchiveLag),
		Problems: problem.Texts(c.Problems), ProblemDetails: each(c.Problems, problemOut), DamagedShards: uint64(c.Damaged),
		LogForecast: logForecastOut(c.Log),
	}
	out.Rebalancing, out.Notices = rebalancingOut(c.Rebalancing), c.Notices
	out.Steps, out.Backup = c.Steps, &varvev1.BackupHealth{Failure: c.Verified.Failure}
	if v := c.Verified; v.Created != 0 {
		out.Backup.VerifiedSnapshot, out.Backup.VerifiedTime = v.Snapshot.String(), timeOut(v.Created)
	}
	for _, shard := range c.Shards {
		out.Shards = append(out.Shards, &varvev1.UnhealthyShard{
			Shard: shardNameOut(shard.ID), Offline: shard.Offline, UnderReplicated: shard.UnderReplicated, Unarchivable: shard.Unarchivable, Reasons: shard.Reasons,
		})
	}
	return out, nil
}

func (s *healthService) GetBrokerHealth(ctx context.Context, _ *varvev1.GetBrokerHealthRequest) (*varvev1.GetBrokerHealthResponse, error) {
	r, err := s.api.Cluster.BrokerHealth(ctx, callerOf(ctx))
	if err != nil {
		return nil, err
	}
	out := &varvev1.GetBrokerHealthResponse{
		Member: memberOut(r.Member), ArchiveLag: durationpb.New(r.ArchiveLag), LogForecast: logForecastOut(r.Log), LogFault: r.LogFault,
		Problems: problem.Texts(r.Problems), ProblemDetails: each(r.Problems, problemOut),
	}
	out.Rebalancing, out.Notices = rebalancingOut(r.Rebalancing), r.Notices
	for _, id := range slices.SortedFunc(maps.Keys(r.Shards), meta.ShardID.Compare) {
		shard := r.Shards[id]
		out.Shards = append(out.Shards, &varvev1.ShardReport{
			Shard: shardNameOut(id), Faulty: each(shard.Faulty, faultOut), Lagging: each(shard.Lagging, faultOut), ArchiveError: shard.ArchiveError,
			Stalled: shard.Stalled,
		})
	}
	return out, nil
}

func problemOut(p problem.Problem) *varvev1.Problem {
	return &varvev1.Problem{Kind: string(p.Kind), Broker: p.Broker, Text: p.Text, BlocksRestart: p.BlocksRestart, CanEndByItself: p.CanEndByItself}
}

func logForecastOut(f adminapi.LogForecast) *varvev1.LogForecast {
	if f.Broker == "" {
		return nil
	}
	return &varvev1.LogForecast{Broker: string(f.Broker), TimeToFull: durationpb.New(f.TimeToFull), BytesPerSecond: f.BytesPerSecond}
}

func logForecastIn(f *varvev1.LogForecast) adminapi.LogForecast {
	return adminapi.LogForecast{Broker: meta.BrokerID(f.GetBroker()), TimeToFull: f.GetTimeToFull().AsDuration(), BytesPerSecond: f.GetBytesPerSecond()}
}

func shardNameOut(id meta.ShardID) *varvev1.ShardName {
	return &varvev1.ShardName{Stream: id.Stream.String(), Incarnation: uint64(id.Incarnation), Shard: id.Shard}
}

// readyz answers GET /readyz. It needs no token, but the warnings do, because they can name streams.
func (s *Server) readyz(w http.ResponseWriter, r *http.Request) {
	reasons, warnings := s.api.Monitor().Readiness()
	if len(warnings) > 0 && !s.mayMonitor(r) {
		warnings = []string{fmt.Sprintf("problems on this broker: %d; `varve cluster status` describes them", len(warnings))}
	}
	writeReadiness(w, reasons, warnings)
}

// mayMonitor reports whether a request that needs no token has the verb monitor.
func (s *Server) mayMonitor(r *http.Request) bool {
	authority, p := s.api.Authority(), principalIn(r.Header)
	if !authority.Required() {
		return true
	}
	if p.Token() == "" {
		return false
	}
	may, err := authority.Rights(r.Context(), p)
	if err != nil {
		return false
	}
	return may(access.Action{Verb: access.Monitor})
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
