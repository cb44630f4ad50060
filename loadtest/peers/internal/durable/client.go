package durable

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"time"
)

const (
	// requestLimit bounds all attempts of one request together.
	requestLimit = time.Minute
	retryPause   = 20 * time.Millisecond
	maxRedirects = 4
)

// Endpoint says where a server's streams are.
type Endpoint struct {
	Nodes []string // Each is HOST:PORT.
	Root  string   // The path of the folder of the streams, without a slash at its end.
}

// CreateRoot sends a PUT for the root, for a server that needs one before its first stream.
func (e Endpoint) CreateRoot(ctx context.Context) error {
	c := newClient(e)
	defer c.close()
	_, err := c.do(ctx, 0, request{method: http.MethodPut, path: e.Root})
	return err
}

type request struct {
	method, path string
	headers      string // Each line ends with CRLF.
	body         []byte
}

// A client has at most one HTTP/1.1 connection to each node, and one request in flight. It does not use
// http.Client, which takes more processor time than the fastest servers, and would hide their differences.
type client struct {
	nodes       []string
	connections map[string]*connection
	sendBuffer  []byte
	body        bytes.Buffer // The body of the last response.
	retries     int
}

type connection struct {
	net.Conn
	responses *bufio.Reader
}

func newClient(e Endpoint) *client {
	return &client{nodes: e.Nodes, connections: map[string]*connection{}}
}

func (c *client) close() {
	for address := range c.connections {
		c.disconnect(address)
	}
}

func (c *client) connect(ctx context.Context, address string) (*connection, error) {
	if open := c.connections[address]; open != nil {
		return open, nil
	}
	conn, err := (&net.Dialer{Timeout: requestLimit}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	c.connections[address] = &connection{Conn: conn, responses: bufio.NewReader(conn)}
	return c.connections[address], nil
}

func (c *client) disconnect(address string) {
	_ = c.connections[address].Close() // No request is in flight.
	delete(c.connections, address)
}

// do repeats a request until it succeeds. Any number selects a node, because the numbers wrap around.
// It repeats after every kind of failure, since a node that lags may even deny that a stream exists.
func (c *client) do(ctx context.Context, node int, r request) (http.Header, error) {
	address, deadline := c.nodes[node%len(c.nodes)], time.Now().Add(requestLimit)
	for ctx.Err() == nil {
		header, err := c.attempt(ctx, address, r, deadline)
		if err == nil {
			return header, nil
		}
		if time.Until(deadline) < 2*retryPause {
			return nil, fmt.Errorf("%s %s on %s has failed for %v: %w", r.method, r.path, address, requestLimit, err)
		}
		c.retries++
		time.Sleep(retryPause)
	}
	return nil, ctx.Err()
}

// attempt sends a request and follows its redirects. It remembers none, as a client behind a load balancer cannot.
func (c *client) attempt(ctx context.Context, address string, r request, deadline time.Time) (http.Header, error) {
	for range 1 + maxRedirects {
		conn, err := c.connect(ctx, address)
		if err != nil {
			return nil, err
		}
		response, err := c.exchange(conn, address, r, deadline)
		if err != nil {
			c.disconnect(address)
			return nil, err
		}
		if response.Close {
			c.disconnect(address)
		}
		if response.StatusCode < http.StatusMultipleChoices {
			return response.Header, nil
		}
		if response.StatusCode != http.StatusTemporaryRedirect {
			return nil, fmt.Errorf("%s: %.200s", response.Status, c.body.Bytes())
		}
		target, err := response.Location()
		if err != nil {
			return nil, err
		}
		if !slices.Contains(c.nodes, target.Host) {
			return nil, fmt.Errorf("the redirect to %s leaves the cluster", target)
		}
		address, r.path = target.Host, target.RequestURI()
	}
	return nil, errors.New("too many redirects")
}

// exchange writes a request, and reads the whole response.
func (c *client) exchange(conn *connection, address string, r request, deadline time.Time) (*http.Response, error) {
	if err := conn.SetDeadline(deadline); err != nil {
		return nil, err
	}
	c.sendBuffer = fmt.Appendf(c.sendBuffer[:0], "%s %s HTTP/1.1\r\nHost: %s\r\n%sContent-Length: %d\r\n\r\n%s",
		r.method, r.path, address, r.headers, len(r.body), r.body)
	if _, err := conn.Write(c.sendBuffer); err != nil {
		return nil, err
	}
	response, err := http.ReadResponse(conn.responses, nil)
	if err != nil {
		return nil, err
	}
	c.body.Reset()
	_, err = c.body.ReadFrom(response.Body)
	return response, errors.Join(err, response.Body.Close())
}
