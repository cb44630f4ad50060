package doctor

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/security/certs"
)

const (
	reachAdvice  = "Start that broker, or check its address and the firewall between the machines."
	statusAdvice = `Run "varve cluster status" and read that broker's log.`
)

var errWantsTLS = errors.New("it requires TLS")

// checkServer examines the running server and the brokers that it knows. It returns the id of
// its cluster, or "" if no server of this configuration was reached.
func (e *examination) checkServer(ctx context.Context) string {
	const check = "server"
	ctx, cancel := context.WithTimeout(ctx, e.Timeout)
	defer cancel()
	addresses := strings.Split(cmp.Or(e.Server, e.Config.WithScheme(e.Config.Listen)), ",")
	answers := each(addresses, func(address string) readiness { return e.askReadiness(ctx, "", strings.TrimSpace(address)) })
	var ready []string
	for _, answer := range answers {
		_, noConnection := errors.AsType[*dialError](answer.err)
		switch {
		case e.Server == "" && noConnection:
			e.ok(check, "no server is running at %s, and the address is free", answer.address)
		case noConnection:
			e.add(check, Failed, `Start it ("varve dev" runs one on this machine), or correct --server.`, "no server is running at %s: %v", answer.address, answer.err)
		case errors.Is(answer.err, errWantsTLS):
			e.add(check, Failed, "Give the server's --certs-dir, or use --server https://HOST:PORT with --ca.", "the server at %s requires TLS", answer.address)
		case errors.As(answer.err, new(*tls.CertificateVerificationError)):
			e.add(check, Failed, "Give its CA with --ca, and use an address that its certificate covers.", "cannot verify the server at %s: %v", answer.address, answer.err)
		case answer.err != nil:
			e.add(check, Failed, "Stop the program that uses the port, or choose another port.", "the program at %s does not answer as a Varve server: %v", answer.address, answer.err)
		case e.Server == "" && !e.hasLog() && len(answer.reasons) == 0:
			e.add(check, Warning, "To check that server, give its --data or --config. To start another, choose a different --listen.",
				"a server is running at %s, but not with the data directory %s", answer.address, e.Config.Data)
		case e.reportReadiness(check, "the server", answer):
			ready = append(ready, answer.address)
		}
	}
	if len(ready) == 0 {
		return ""
	}
	cluster, err := e.checkCluster(ctx, strings.Join(ready, ","))
	if errors.Is(err, sdk.ErrDenied) || errors.Is(err, sdk.ErrUnauthenticated) {
		e.add(check, Warning, "Give a token with the verb cluster, with --token-file or VARVE_TOKEN.", "the shards and brokers were not checked: %v", err)
	} else if err != nil {
		e.add(check, Failed, statusAdvice, "cannot get the state of the cluster: %v", err)
	}
	return cluster
}

// checkCluster checks the shards and the brokers of a running cluster, and returns its id.
func (e *examination) checkCluster(ctx context.Context, servers string) (string, error) {
	c, err := sdk.Dial(servers, e.Client)
	if err != nil {
		return "", err
	}
	defer func() { _ = c.Close() }() // It has appended nothing.
	status, err := c.ClusterStatus(ctx)
	if err != nil {
		return "", err
	}
	brokers, err := c.Brokers(ctx)
	if err != nil {
		return status.GetCluster(), err
	}
	if health, err := c.ClusterHealth(ctx); err == nil { // After a failure, the checks of the brokers show more than its error.
		e.reportShards(health)
	}
	if len(brokers) == 1 {
		e.ok("peers", "%s is the only broker", brokers[0].GetId())
		return status.GetCluster(), nil
	}
	answers := each(brokers, func(b *sdk.Broker) readiness {
		if !b.GetRegistered() || len(b.GetAddresses()) == 0 {
			return readiness{err: errors.New("it is not registered in the catalog")}
		}
		return e.askReadiness(ctx, b.GetId(), cmp.Or(e.Config.Reach[b.GetId()], b.GetAddresses()[0]))
	})
	for i, answer := range answers {
		if name := "broker " + brokers[i].GetId(); answer.err != nil {
			e.add("peers", Failed, reachAdvice, "cannot reach %s: %v", name, answer.err)
		} else {
			e.reportReadiness("peers", name, answer)
		}
	}
	return status.GetCluster(), nil
}

func (e *examination) reportShards(h *sdk.ClusterHealth) {
	status, advice := OK, `Run "varve cluster status", which names the shards and the causes.`
	switch {
	case h.GetOfflineShards()+h.GetUnarchivableShards() > 0:
		status = Failed
	case h.GetUnderReplicatedShards() > 0:
		status = Warning
	default:
		advice = ""
	}
	e.add("server", status, advice, "shards: %d healthy, %d under-replicated, %d offline, %d unarchivable",
		h.GetHealthyShards(), h.GetUnderReplicatedShards(), h.GetOfflineShards(), h.GetUnarchivableShards())
}

// checkCatalogPeers connects to the members of the catalog that the configuration names.
func (e *examination) checkCatalogPeers(ctx context.Context) {
	const check = "peers"
	ctx, cancel := context.WithTimeout(ctx, e.Timeout)
	defer cancel()
	others := maps.Clone(e.Config.Catalog.Members)
	delete(others, e.Config.Broker)
	members := slices.Concat(slices.Sorted(maps.Values(others)), e.Config.Catalog.Endpoints)
	if len(members) == 0 {
		e.ok(check, "the configuration names no other machines")
		return
	}
	names := map[string]string{}
	for name, member := range others {
		names[member] = name
	}
	failures := each(members, func(member string) error {
		name, protocol := names[member], certs.HTTP1
		if name == "" {
			protocol = certs.HTTP2
		}
		if u, err := url.Parse(member); err == nil && u.Host != "" {
			member = u.Host
		}
		return e.reachMember(ctx, name, member, protocol)
	})
	for i, err := range failures {
		if err != nil {
			e.add(check, Failed, reachAdvice+" More than half of the catalog's members must run.", "cannot reach the catalog member at %s: %v", members[i], err)
		}
	}
	if errors.Join(failures...) == nil {
		e.ok(check, "reached %s of the catalog", unit.Count(len(members), "other member"))
	}
}

// readiness is a broker's answer to GET /readyz.
type readiness struct {
	address           string
	reasons, warnings []string // The broker is ready if there are no reasons.
	err               error
}

// reportReadiness adds the findings for an answer, and reports whether the broker is ready.
func (e *examination) reportReadiness(check, name string, r readiness) bool {
	if len(r.reasons) > 0 {
		e.add(check, Failed, statusAdvice, "%s at %s is not ready: %s", name, r.address, strings.Join(r.reasons, "; "))
	} else {
		e.ok(check, "%s at %s is ready", name, r.address)
	}
	for _, warning := range r.warnings {
		e.add(check, Warning, statusAdvice, "%s at %s reports: %s", name, r.address, warning)
	}
	return len(r.reasons) == 0
}

func (e *examination) askReadiness(ctx context.Context, broker, address string) readiness {
	r := readiness{address: address}
	status, body, err := e.get(ctx, broker, address, "/readyz")
	for line := range strings.Lines(body) {
		if reason, ok := strings.CutPrefix(strings.TrimSpace(line), "not ready: "); ok {
			r.reasons = append(r.reasons, reason)
		} else if warning, ok := strings.CutPrefix(strings.TrimSpace(line), "warning: "); ok {
			r.warnings = append(r.warnings, warning)
		}
	}
	if r.err = err; err == nil && len(r.reasons) == 0 && (status != http.StatusOK || !strings.HasPrefix(body, "ok")) {
		r.err = fmt.Errorf("unexpected answer to a health check, with HTTP status %d", status)
	}
	return r
}

// get fetches a page from a broker and notes the broker's clock.
func (e *examination) get(ctx context.Context, broker, address, path string) (status int, body string, err error) {
	transport, base := e.transport(broker, strings.TrimSuffix(address, "/"))
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, base+path, nil)
	if err != nil {
		return 0, "", &dialError{err}
	}
	began := e.Now()
	response, err := transport.RoundTrip(request)
	if err != nil {
		return 0, "", err
	}
	if theirs, err := http.ParseTime(response.Header.Get("Date")); err == nil {
		e.noteClock("the server at "+address, began, theirs)
	}
	text, err := io.ReadAll(io.LimitReader(response.Body, 64<<10))
	err = errors.Join(err, response.Body.Close())
	if response.Header.Get(link.CauseHeader) == varvev1.Cause_CAUSE_TLS_REQUIRED.String() {
		err = errWantsTLS
	}
	return response.StatusCode, string(text), err
}

// dialError means that no connection was made, as opposed to a wrong answer on one.
type dialError struct{ error }

func dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, &dialError{err}
	}
	return conn, nil
}

// each calls f for all items at the same time, and returns the results in the order of the items.
func each[T, R any](items []T, f func(T) R) []R {
	results := make([]R, len(items))
	var calls sync.WaitGroup
	for i, item := range items {
		calls.Go(func() { results[i] = f(item) })
	}
	calls.Wait()
	return results
}
