package source

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// requestTimeout bounds one call of a [Cluster], with the client's own retries.
	requestTimeout = 30 * time.Second
	// dialTimeout is short, so that a wrong address is reported soon.
	dialTimeout = 5 * time.Second
)

// Cluster is a client of a Kafka cluster. It is safe for concurrent use.
type Cluster struct {
	client *kgo.Client
	admin  *kadm.Client
}

// Dial connects to a cluster, and fails unless one of the brokers answers. The options are those for TLS and SASL.
func Dial(ctx context.Context, brokers []string, options ...kgo.Opt) (*Cluster, error) {
	const freshMetadata = 10 * time.Millisecond // A promotion must see every partition.
	own := []kgo.Opt{
		kgo.SeedBrokers(brokers...), kgo.ClientID("varve-migrate"), kgo.MetadataMinAge(freshMetadata), kgo.DisableClientMetrics(),
		kgo.DialTimeout(dialTimeout), kgo.RequestRetries(3),
	}
	client, err := kgo.NewClient(append(own, options...)...)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := client.Ping(ctx); err != nil {
		client.Close()
		return nil, err
	}
	return &Cluster{client: client, admin: kadm.NewClient(client)}, nil
}

// Close ends the connections.
func (c *Cluster) Close() { c.client.Close() }

// IsDenied reports whether the cluster has refused a request for lack of a right.
func IsDenied(err error) bool {
	return errors.Is(err, kerr.TopicAuthorizationFailed) || errors.Is(err, kerr.GroupAuthorizationFailed) || errors.Is(err, kerr.ClusterAuthorizationFailed)
}

// ACLs returns all ACLs. There are none if the cluster has no authorizer.
func (c *Cluster) ACLs(ctx context.Context) (kadm.DescribedACLs, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	all := kadm.NewACLs().AnyResource().ResourcePatternType(kadm.ACLPatternAny).Operations(kadm.OpAny).Allow().AllowHosts().Deny().DenyHosts()
	results, err := c.admin.DescribeACLs(ctx, all)
	if err != nil {
		return nil, fmt.Errorf("reading the ACLs: %w", err)
	}
	var acls kadm.DescribedACLs
	for _, r := range results {
		if r.Err != nil && !errors.Is(r.Err, kerr.SecurityDisabled) {
			return nil, fmt.Errorf("reading the ACLs: %w", r.Err)
		}
		acls = append(acls, r.Described...)
	}
	return acls, nil
}
