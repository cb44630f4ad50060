package node

import (
	"context"
	"crypto/tls"
	"net"
	"strconv"

	"github.com/varve-io/varve/services/internal/api/facade"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/security/certs"
)

// kafkaPort is the listener of --kafka-listen.
type kafkaPort struct {
	listener *kafkaListener

	// These fields are set when the port begins to serve.
	cut    context.CancelFunc // Closes all connections.
	served chan struct{}      // Closed when no connection is left.
}

// openKafka builds the Kafka protocol, and returns the address that its clients are told.
func (s *server) openKafka(service *facade.Service, advertised string) (string, error) {
	k := s.ports.kafka
	host, port, err := s.cfg.KafkaAdvertised(k.listener.Addr().String(), advertised)
	if err != nil {
		return "", err
	}
	account := s.node.Memory.Account(memory.KafkaRequests)
	s.kafka = kafka.New(tuned(s.node.opts.TuneKafka, kafka.Options{
		Service: service, Host: host, Port: port, Namespace: s.cfg.Kafka.Namespace, Buffers: s.node.Broker.Buffers(),
		MemoryLimit: account.Max(), Account: account, MaxConnections: s.ports.limit, Logger: s.log, Registry: s.node.Registry,
		AnyReplicationFactor: s.cfg.Development,
	}))
	return net.JoinHostPort(host, strconv.Itoa(int(port))), nil
}

// serveKafka begins to answer Kafka clients.
func (s *server) serveKafka() {
	k := s.ports.kafka
	k.listener.serving.Store(true)
	l := s.ports.secureKafka()
	ctx, cut := context.WithCancel(s.node.Group.Context())
	k.cut, k.served = cut, make(chan struct{})
	s.node.Group.Go("kafka", func(context.Context) error {
		defer close(k.served)
		return s.kafka.Serve(ctx, l)
	})
}

// secureKafka returns the Kafka listener with the TLS rules of the main port.
func (p *ports) secureKafka() net.Listener {
	if p.certs == nil {
		return p.kafka.listener
	}
	config := p.certs.ServerConfig()
	config.NextProtos, config.GetConfigForClient = nil, nil // No broker connects to this port.
	p.certs.AskClients(config)
	if p.cfg.TLS.Required() {
		return certs.Listen(p.kafka.listener, config, certs.Drop)
	}
	return plaintextCounter{certs.Listen(p.kafka.listener, config, certs.Serve), p.certs}
}

// plaintextCounter counts the connections without TLS, which tells an operator when --permissive can go.
type plaintextCounter struct {
	net.Listener
	source *certs.Source
}

func (l plaintextCounter) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if _, secure := conn.(*tls.Conn); err == nil && !secure {
		l.source.CountPlaintext()
	}
	return conn, err
}

// await waits until the port has answered its last request or ctx ends. k may be nil.
func (k *kafkaPort) await(ctx context.Context) {
	if k != nil && k.served != nil {
		select {
		case <-k.served:
		case <-ctx.Done():
			k.cut()
		}
	}
}

// close closes the listener and all connections at once. k may be nil.
func (k *kafkaPort) close() {
	if k == nil {
		return
	}
	if k.cut != nil {
		k.cut()
	}
	_ = k.listener.Close()
}
