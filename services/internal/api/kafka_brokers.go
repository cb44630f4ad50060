package api

import (
	"context"

	"github.com/varve-io/varve/meta/catalog"
)

// KafkaBroker is the number and the address by which Kafka clients know a broker.
type KafkaBroker = catalog.KafkaBroker

// AnnounceKafka records that this start of the broker serves Kafka clients at an address.
func (s Server) AnnounceKafka(ctx context.Context, host string, port uint16) (KafkaBroker, error) {
	self, boot := s.core.Broker.Identity()
	return s.core.Catalog.KafkaBrokers().Announce(ctx, KafkaBroker{Broker: self.Broker, Boot: boot, Host: host, Port: port})
}

// KafkaBrokers reads what all brokers have announced. An address is valid only while its broker is
// registered with the same boot nonce.
func (s Server) KafkaBrokers(ctx context.Context) ([]KafkaBroker, error) {
	return s.core.Catalog.KafkaBrokers().List(ctx)
}

// IsMember reports whether this broker is registered and renews its registration in time.
func (s Server) IsMember() bool {
	registry := s.core.Broker.Registry()
	return !registry.CutOff() && registry.Runs(s.core.Broker.Identity())
}
