package nodetest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
)

// DialFunc makes a client's connections.
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// Client calls one broker over Connect and plain HTTP. Unlike the SDK, it repeats no call.
type Client struct {
	URL          string
	HTTP1, HTTP2 *http.Client

	Catalog   varvev1connect.CatalogServiceClient
	Whole     varvev1connect.WholeStreamServiceClient
	Closing   varvev1connect.ClosingServiceClient
	Cluster   varvev1connect.ClusterServiceClient
	Consumers varvev1connect.ConsumerServiceClient
	Feeds     varvev1connect.FeedServiceClient
	Groups    varvev1connect.GroupServiceClient
	Growth    varvev1connect.GrowthServiceClient
	Health    varvev1connect.HealthServiceClient
	Listings  varvev1connect.ListingServiceClient
	Prefixes  varvev1connect.PrefixServiceClient
	Queues    varvev1connect.QueueServiceClient
	Quotas    varvev1connect.QuotaServiceClient
	Recovery  varvev1connect.RecoveryServiceClient
	Stats     varvev1connect.StatsServiceClient
	Streams   varvev1connect.StreamServiceClient
	Tables    varvev1connect.TableServiceClient
	Tokens    varvev1connect.TokenServiceClient
	Usage     varvev1connect.UsageServiceClient

	Background varvev1connect.BackgroundServiceClient
}

// NewClient returns a client of the broker at an address. The token may be empty.
func NewClient(dial DialFunc, address, token string) *Client {
	url, h := "http://"+address, httpClient(dial, token, true)
	return &Client{
		URL: url, HTTP1: httpClient(dial, token, false), HTTP2: h,

		Catalog:   varvev1connect.NewCatalogServiceClient(h, url),
		Whole:     varvev1connect.NewWholeStreamServiceClient(h, url),
		Closing:   varvev1connect.NewClosingServiceClient(h, url),
		Cluster:   varvev1connect.NewClusterServiceClient(h, url),
		Consumers: varvev1connect.NewConsumerServiceClient(h, url),
		Feeds:     varvev1connect.NewFeedServiceClient(h, url),
		Groups:    varvev1connect.NewGroupServiceClient(h, url),
		Growth:    varvev1connect.NewGrowthServiceClient(h, url),
		Health:    varvev1connect.NewHealthServiceClient(h, url),
		Listings:  varvev1connect.NewListingServiceClient(h, url),
		Prefixes:  varvev1connect.NewPrefixServiceClient(h, url),
		Queues:    varvev1connect.NewQueueServiceClient(h, url),
		Quotas:    varvev1connect.NewQuotaServiceClient(h, url),
		Recovery:  varvev1connect.NewRecoveryServiceClient(h, url),
		Stats:     varvev1connect.NewStatsServiceClient(h, url),
		Streams:   varvev1connect.NewStreamServiceClient(h, url),
		Tables:    varvev1connect.NewTableServiceClient(h, url),
		Tokens:    varvev1connect.NewTokenServiceClient(h, url),
		Usage:     varvev1connect.NewUsageServiceClient(h, url),

		Background: varvev1connect.NewBackgroundServiceClient(h, url),
	}
}

// ClientWith returns a client of this broker that presents a token, unless that is empty.
func (n *Node) ClientWith(token string) *Client { return NewClient(n.cluster.Dial, n.Address, token) }

// Do sends a plain HTTP request, and returns the response with its whole body.
func (c *Client) Do(ctx context.Context, method, path string, h http.Header, body []byte) (*http.Response, []byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, c.URL+path, bytes.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	maps.Copy(request.Header, h)
	response, err := c.HTTP1.Do(request)
	if err != nil {
		return nil, nil, err
	}
	body, err = io.ReadAll(response.Body)
	return response, body, errors.Join(err, response.Body.Close())
}

// SDK returns a client of all brokers, which is closed when the test ends. By default it presents
// the root token.
func (c *Cluster) SDK(o sdk.Options) *sdk.Client {
	c.T.Helper()
	var addresses []string
	for _, n := range c.Nodes {
		addresses = append(addresses, n.Address)
	}
	o.Token = cmp.Or(o.Token, c.RootToken)
	if o.DialContext == nil {
		o.DialContext = c.Dial
	}
	client, err := sdk.Dial(strings.Join(addresses, ","), o)
	if err != nil {
		c.T.Fatal(err)
	}
	c.T.Cleanup(func() { _ = client.Close() })
	return client
}

// Detail returns the detail that a broker has sent with an error, or nil.
func Detail(err error) *varvev1.ErrorDetail {
	if e, ok := errors.AsType[*connect.Error](err); ok {
		for _, encoded := range e.Details() {
			value, _ := encoded.Value() // A detail of an unknown type is skipped.
			if detail, ok := value.(*varvev1.ErrorDetail); ok {
				return detail
			}
		}
	}
	return nil
}

func httpClient(dial DialFunc, token string, http2 bool) *http.Client {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(!http2)
	protocols.SetUnencryptedHTTP2(http2)
	transport := &http.Transport{Protocols: protocols, DisableCompression: true, DialContext: dial}
	if token == "" {
		return &http.Client{Transport: transport}
	}
	return &http.Client{Transport: bearer{transport, token}}
}

// bearer adds a token to each request.
type bearer struct {
	*http.Transport
	token string
}

func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+b.token)
	return b.Transport.RoundTrip(r)
}
