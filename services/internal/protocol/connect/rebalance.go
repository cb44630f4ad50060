package connect

import (
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/adminapi"
)

func rebalancingOut(r adminapi.Rebalancing) *varvev1.Rebalancing {
	if r == (adminapi.Rebalancing{}) {
		return nil
	}
	return &varvev1.Rebalancing{Replicas: uint64(r.Replicas), Leaders: uint64(r.Leaders), Paused: r.Paused}
}

func rebalancingIn(m *varvev1.Rebalancing) adminapi.Rebalancing {
	return adminapi.Rebalancing{Replicas: int(m.GetReplicas()), Leaders: int(m.GetLeaders()), Paused: m.GetPaused()}
}
