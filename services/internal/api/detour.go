package api

import (
	"math/rand/v2"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
)

// Detour says what a protocol does with a client's request. It returns "" and nil unless this broker
// is demoted for a fault that requests would meet. Then it returns a broker to pass the request to,
// or the error with which to refuse it, so that the client tries another broker at once.
func (s Server) Detour() (meta.BrokerID, error) {
	b := s.core.Broker
	if !b.Replaceable() {
		return "", nil
	}
	own := b.Fitness().Own()
	if own.Part == fitness.Network && own.State == fitness.Slow {
		return "", nil // A detour would use the same slow links.
	}
	if others := b.Fitness().Substitutes(); len(others) > 0 {
		return others[rand.IntN(len(others))].ID, nil
	}
	if own.Part == fitness.Network {
		return "", meta.Errorf(meta.ErrUnavailable, "broker %s cannot reach the other brokers: use another broker", s.BrokerID())
	}
	return "", nil
}
