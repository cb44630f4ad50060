package nodetest

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// Others returns the other brokers of the cluster.
func (n *Node) Others() []*Node {
	return slices.DeleteFunc(slices.Clone(n.cluster.Nodes), func(other *Node) bool { return other == n })
}

// Restart stops the broker gracefully, and starts it again after some time.
func (n *Node) Restart(after time.Duration) {
	n.cluster.T.Helper()
	if err := n.Stop(); err != nil {
		n.cluster.T.Fatalf("stopping broker %s: %v", n.ID, err)
	}
	time.Sleep(after)
	n.Start()
}

// SDK returns a client that is given only this broker's address. It is closed when the test ends.
func (n *Node) SDK() *sdk.Client {
	c := n.cluster
	c.T.Helper()
	client, err := sdk.Dial(n.Address, sdk.Options{DialContext: c.Dial, Token: c.RootToken})
	if err != nil {
		c.T.Fatal(err)
	}
	c.T.Cleanup(func() { _ = client.Close() })
	return client
}

// CallJSON calls a procedure such as "QueueService/Ack" as curl does.
func (n *Node) CallJSON(procedure, request string) (status int, answer string) {
	c := n.cluster
	c.T.Helper()
	header := http.Header{"Content-Type": {"application/json"}}
	response, body, err := n.Client.Do(c.Context(), http.MethodPost, "/varve.v1."+procedure, header, []byte(request))
	if err != nil {
		c.T.Fatalf("calling %s: %v", procedure, err)
	}
	return response.StatusCode, string(body)
}

// Scrape reads /metrics. The result has each series under its name with labels, as it is printed,
// and the sum of a metric's series under the name alone.
func (n *Node) Scrape() map[string]float64 {
	c := n.cluster
	c.T.Helper()
	response, body, err := n.Client.Do(c.Context(), http.MethodGet, "/metrics", nil, nil)
	if err != nil || response.StatusCode != http.StatusOK {
		c.T.Fatalf("/metrics of broker %s = %.500q (error %v), want status 200", n.ID, body, err)
	}
	values := map[string]float64{}
	for line := range strings.Lines(string(body)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		series := line[:strings.LastIndex(line, " ")]
		value, err := strconv.ParseFloat(strings.TrimSpace(line[len(series):]), 64)
		if err != nil {
			c.T.Fatalf("metric %s: %v", series, err)
		}
		values[series] = value
		if name, _, labelled := strings.Cut(series, "{"); labelled {
			values[name] += value
		}
	}
	return values
}

// Refused returns the detail of an error, after checking its reason and that nothing was applied.
func Refused(t testing.TB, err error, want varvev1.Reason) *varvev1.ErrorDetail {
	t.Helper()
	d := Detail(err)
	if d.GetReason() != want || d.GetApplied() != varvev1.Applied_APPLIED_NO || d.GetMessage() == "" {
		t.Fatalf("error = %v with the detail %v, want %v and not applied", err, d, want)
	}
	return d
}
