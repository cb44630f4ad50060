package kafka

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/job"
)

// checkInterval is the time between two checks of the broker's membership and of the addresses.
const checkInterval = time.Second

// endpoint is a running broker that serves Kafka clients.
type endpoint struct {
	id   int32
	host string
	port int32
	name meta.BrokerID
	rack *string
}

// brokers returns the running brokers that serve Kafka clients, ordered by id.
func (s *Server) brokers() (live []endpoint) {
	registered, _ := s.api.Registered()
	known := *s.known.Load()
	for _, r := range registered {
		if k, ok := known[r.ID]; ok && k.Boot == r.Boot {
			e := endpoint{id: k.Number, host: k.Host, port: int32(k.Port), name: r.ID}
			if r.Zone != "" {
				e.rack = &r.Zone
			}
			live = append(live, e)
		}
	}
	slices.SortFunc(live, func(a, b endpoint) int { return cmp.Compare(a.id, b.id) })
	return live
}

// endpoint finds a running broker that serves Kafka clients.
func (s *Server) endpoint(name meta.BrokerID) (endpoint, bool) {
	for _, e := range s.brokers() {
		if e.name == name {
			return e, true
		}
	}
	return endpoint{id: -1, port: -1}, false
}

// nodeID returns the id of a broker, which need not run. It is -1 for a broker that has never
// served Kafka clients.
func (s *Server) nodeID(name meta.BrokerID) int32 {
	if k, ok := (*s.known.Load())[name]; ok {
		return k.Number
	}
	return -1
}

// currentBrokers is brokers for a response. If a registered broker has no known address, it first
// reads the addresses again.
func (s *Server) currentBrokers(ctx context.Context) []endpoint {
	if registered, _ := s.api.Registered(); len(s.brokers()) < len(registered) {
		_ = s.readBrokers(ctx) // The known brokers are still right.
	}
	return s.brokers()
}

func (s *Server) readBrokers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkInterval)
	defer cancel()
	before := s.known.Load()
	rows, err := s.api.KafkaBrokers(ctx)
	if err != nil {
		return err
	}
	known := make(map[meta.BrokerID]api.KafkaBroker, len(rows))
	for _, row := range rows {
		known[row.Broker] = row
	}
	s.known.CompareAndSwap(before, &known) // A slow read must not replace a later one.
	return nil
}

// membership announces the broker's address, and keeps the server open only while the broker is a
// member of the cluster. One goroutine uses it at a time.
type membership struct {
	server    *Server
	announced api.KafkaBroker // Zero until the announcement has succeeded.
	reported  string          // The last failure that was logged.
}

func (m *membership) follow(ctx context.Context) {
	_ = job.Periodic{
		Name: job.Kafka, Delay: checkInterval, Every: checkInterval,
		Await: func(ctx context.Context) error {
			_, changed := m.server.api.Registered()
			select {
			case <-changed:
			case <-ctx.Done():
			}
			return nil
		},
		Pass: func(ctx context.Context) error {
			m.check(ctx)
			return nil
		},
	}.Run(ctx) // No pass ends the job.
}

func (m *membership) check(ctx context.Context) {
	s := m.server
	if !s.api.IsMember() {
		s.setOpen(false)
		return
	}
	err := m.refresh(ctx)
	s.setOpen(m.announced.Broker != "")
	if err != nil && m.announced.Broker == "" && ctx.Err() == nil && err.Error() != m.reported {
		m.reported = err.Error()
		s.log.Warn("the Kafka listener cannot serve clients yet, and closes their connections", "error", err)
	}
}

// refresh reads the addresses, and announces this broker's unless the catalog has it.
func (m *membership) refresh(ctx context.Context) error {
	s := m.server
	if m.announced.Broker != "" {
		if err := s.readBrokers(ctx); err != nil || (*s.known.Load())[m.announced.Broker] == m.announced {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 5*checkInterval)
	defer cancel()
	row, err := s.api.AnnounceKafka(ctx, s.opts.Host, s.opts.Port)
	if err == nil {
		err = s.readBrokers(ctx)
	}
	if err == nil {
		m.announced = row
	}
	return err
}
