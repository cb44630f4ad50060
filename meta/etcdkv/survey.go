package etcdkv

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
)

// answer is the reply of one peer URL to a request for its member list. Exactly one of
// members, ballot and err is set.
type answer struct {
	url     string
	cluster types.ID             // of the members
	members []*membership.Member // from a running member; the list may be stale
	ballot  *ballot              // from a member that has no files yet
	err     error
	slow    bool // The port accepted the connection, and err is a timeout.
}

// maxAnswer bounds the size of a member list.
const maxAnswer = 1 << 20

// survey asks all URLs in parallel and returns the answers in the order of the URLs.
func survey(ctx context.Context, n *Network, urls []string) ([]answer, error) {
	t, err := n.transport()
	if err != nil {
		return nil, err
	}
	defer t.CloseIdleConnections()
	client := &http.Client{Transport: t, Timeout: lookTimeout, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	answers := make([]answer, len(urls))
	var asking sync.WaitGroup
	for i, u := range urls {
		asking.Go(func() {
			var connected atomic.Bool
			trace := &httptrace.ClientTrace{ConnectDone: func(_, _ string, err error) { connected.CompareAndSwap(false, err == nil) }}
			a, err := askOne(httptrace.WithClientTrace(ctx, trace), client, u)
			if request := (*url.Error)(nil); errors.As(err, &request) {
				err = request.Err // the URL is printed beside the error
			}
			if err != nil {
				cause, _ := errors.AsType[net.Error](err)
				a = answer{err: err, slow: connected.Load() && cause != nil && cause.Timeout()}
			}
			a.url = u
			answers[i] = a
		})
	}
	asking.Wait()
	return answers, nil
}

// idleCloser is a transport whose connections can be closed.
type idleCloser interface {
	http.RoundTripper
	CloseIdleConnections()
}

func (n *Network) transport() (idleCloser, error) {
	if n.Security != nil {
		return newPeerTransport(n.Security, anyMember, lookTimeout, 0), nil
	}
	t, err := transport.NewTransport(n.tlsInfo(), lookTimeout)
	if err != nil {
		return nil, err
	}
	t.Proxy = nil
	return t, nil
}

// errWantsTLS is the answer of a port with TLS to a plaintext request.
var errWantsTLS = errors.New("it requires TLS: start this broker with --certs-dir")

// speaksTLS reports whether a server answered that the caller could not ask for lack of a certificate.
func (a answer) speaksTLS() bool {
	_, unverified := errors.AsType[*tls.CertificateVerificationError](a.err)
	op, _ := errors.AsType[*net.OpError](a.err)
	return unverified || op != nil && op.Op == "remote error" || errors.Is(a.err, errWantsTLS)
}

func askOne(ctx context.Context, client *http.Client, peer string) (a answer, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, peer+"/members", nil)
	if err != nil {
		return a, err
	}
	response, err := client.Do(request)
	if err != nil {
		return a, err
	}
	defer func() { _ = response.Body.Close() }()
	if text := response.Header.Get(ballotHeader); text != "" {
		a.ballot = new(ballot)
		return a, json.Unmarshal([]byte(text), a.ballot)
	}
	if response.StatusCode == http.StatusBadRequest {
		if text, _ := io.ReadAll(io.LimitReader(response.Body, 100)); strings.Contains(string(text), "HTTPS server") {
			return a, errWantsTLS
		}
	}
	if a.cluster, err = types.IDFromString(response.Header.Get("X-Etcd-Cluster-ID")); err != nil {
		return a, fmt.Errorf("answers %s and is not the peer port of a catalog member", response.Status)
	}
	if err := json.NewDecoder(io.LimitReader(response.Body, maxAnswer)).Decode(&a.members); err != nil {
		return a, fmt.Errorf("reading its member list: %w", err)
	}
	if len(a.members) == 0 || slices.Contains(a.members, nil) {
		return a, errors.New("is still joining the catalog")
	}
	return a, nil
}

// runningOnly returns the answers of running members.
func runningOnly(answers []answer) []answer {
	return slices.DeleteFunc(slices.Clone(answers), func(a answer) bool { return a.members == nil })
}

// memberAt returns the member with the given peer URL, or nil.
func (a answer) memberAt(peer string) *membership.Member {
	for _, m := range a.members {
		if slices.Contains(m.PeerURLs, peer) {
			return m
		}
	}
	return nil
}

// agrees reports whether two answers list the same members of the same cluster.
func (a answer) agrees(b answer) bool {
	return a.cluster == b.cluster && slices.EqualFunc(a.members, b.members, func(x, y *membership.Member) bool { return x.ID == y.ID })
}

// describe says, for an operator, what each of the other members answered. own is the
// cluster id of the member that asked, or zero if it has none yet.
func describe(n *Network, own types.ID, answers []answer) string {
	var parts []string
	for _, a := range answers {
		state := "is running"
		switch {
		case a.err != nil:
			state = "does not answer (" + a.err.Error() + ")"
		case a.ballot != nil && a.ballot.Peers != n.peerList():
			state = "was started with other --catalog-peers (" + a.ballot.Peers + ")"
		case a.ballot != nil:
			state = "is starting with an empty directory"
		case own != 0 && a.cluster != own:
			state = "belongs to another catalog"
		}
		parts = append(parts, a.url+" "+state)
	}
	return strings.Join(parts, "; ")
}

// others returns the sorted peer URLs of the other configured members.
func (n *Network) others(name string) (urls []string) {
	for other, u := range n.Members {
		if other != name {
			urls = append(urls, u)
		}
	}
	slices.Sort(urls)
	return urls
}

// peerList returns the sorted peer URLs of all configured members as one string.
func (n *Network) peerList() string { return strings.Join(n.others(""), ",") }

func (n *Network) tlsInfo() transport.TLSInfo {
	return transport.TLSInfo{CertFile: n.Certificate, KeyFile: n.Key, TrustedCAFile: n.CA, ClientCertAuth: n.CA != ""}
}
