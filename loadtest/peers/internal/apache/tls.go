package apache

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"

	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/peers/internal/franz"
)

const keyStoreFile, trustStoreFile = "keystore.pem", "truststore.pem"

// Certificates are what a cluster needs for TLS.
type Certificates struct {
	CA     []byte            // The CA's certificate, as PEM.
	Nodes  []tls.Certificate // One for each node, valid for 127.0.0.1.
	Client *tls.Config       // It trusts the CA.
}

// StartSecure is like [Start], with the settings that are usual in production: TLS for clients,
// between brokers and between controllers, and a majority of the nodes as min.insync.replicas.
func StartSecure(ctx context.Context, o peers.Options, c Certificates) (*System, error) {
	return launch(ctx, &System{Servers: peers.Servers{Options: o}, Endpoint: franz.Endpoint{TLS: c.Client}, certificates: &c})
}

func (s *System) minInSync() int { return s.Nodes/2 + 1 }

// secureProperties returns the settings that [StartSecure] adds for the node with this name.
func (s *System) secureProperties(name string) []string {
	return []string{
		"listener.security.protocol.map=SSL:SSL,CONTROLLER:SSL", "inter.broker.listener.name=SSL",
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + s.Path(name, keyStoreFile),
		"ssl.truststore.type=PEM", "ssl.truststore.location=" + s.Path(name, trustStoreFile),
		fmt.Sprint("min.insync.replicas=", s.minInSync()),
	}
}

// stores returns a node's key store and trust store, by file name. Kafka reads keys only as PKCS #8.
func (c *Certificates) stores(node int) (map[string]string, error) {
	key, err := x509.MarshalPKCS8PrivateKey(c.Nodes[node].PrivateKey)
	if err != nil {
		return nil, fmt.Errorf("encode the key of node %d: %w", node+1, err)
	}
	keyStore := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
	for _, certificate := range c.Nodes[node].Certificate {
		keyStore = append(keyStore, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})...)
	}
	return map[string]string{keyStoreFile: string(keyStore), trustStoreFile: string(c.CA)}, nil
}
