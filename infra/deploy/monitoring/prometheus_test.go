//go:build system

package monitoring

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/testkit/apt"
	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/loadtest/cluster"
)

// must returns a value, or fails the test: must(f())(t).
func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

func TestRulesWithPromtool(t *testing.T) {
	t.Parallel()
	promtool := must(apt.Find("promtool"))(t)
	for _, args := range [][]string{{"check", "rules", "alerts.yml"}, {"test", "rules", "alerts_test.yml", "alerts_long_test.yml"}} {
		if out, err := exec.CommandContext(t.Context(), promtool, args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %v: %v\n%s", args, err, out)
		}
	}
}

// prometheus is the address of a running Prometheus.
type prometheus string

func startPrometheus(t *testing.T, target string) prometheus {
	dir, address := t.TempDir(), must(loopback.Hold())(t)
	config := filepath.Join(dir, "prometheus.yml")
	text := fmt.Sprintf(`
global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [%q]
scrape_configs: [{job_name: varve, static_configs: [{targets: [%q]}]}]
`, must(filepath.Abs("alerts.yml"))(t), target)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	p := must(server.Start(t.Context(), server.Options{
		Binary: must(apt.Find("prometheus"))(t), Address: address, Log: filepath.Join(dir, "log"),
		Args: []string{"--config.file", config, "--storage.tsdb.path", filepath.Join(dir, "data"), "--web.listen-address", address},
		Serves: func(ctx context.Context, address string) bool {
			_, err := prometheus(address).query(ctx, "1 + vector(0)")
			return err == nil
		},
	}))(t)
	t.Cleanup(p.Kill)
	return prometheus(address)
}

type sample struct {
	Metric map[string]string
	Value  [2]any
}

func (p prometheus) query(ctx context.Context, expr string) ([]sample, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+string(p)+"/api/v1/query?query="+url.QueryEscape(expr), nil)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	var body struct {
		Error string
		Data  struct{ Result []sample }
	}
	if err = errors.Join(json.NewDecoder(response.Body).Decode(&body), response.Body.Close()); body.Error != "" {
		err = errors.New(body.Error)
	}
	return body.Data.Result, err
}

// expect returns an error unless a query gives a number with all of the labels.
func (p prometheus) expect(ctx context.Context, expr string, labels []string) error {
	samples, err := p.query(ctx, expr)
	if err == nil && !slices.ContainsFunc(samples, func(s sample) bool {
		return s.Value[1] != "NaN" && !slices.ContainsFunc(labels, func(l string) bool { return s.Metric[l] == "" })
	}) {
		err = fmt.Errorf("got %v, want a number with the labels %v", samples, labels)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", expr, err)
	}
	return nil
}

// captures returns the first group of every match.
func captures(pattern, text string) (all []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		all = append(all, m[1])
	}
	return all
}

// checkQueries checks that every metric and label of the rules exists, and that every query of the
// dashboard and of the recipe for scaling returns something.
func checkQueries(t *testing.T, p prometheus, target string) error {
	var errs []error
	selector := regexp.MustCompile(`\b(up|(?:varve|process|go)_\w+)\b(\{[^}]*\})?`)
	for _, r := range rules(t) {
		for _, m := range selector.FindAllStringSubmatch(r.Expr, -1) {
			labels := append(captures(`(\w+)[=!]`, m[2]), captures(`\$labels\.(\w+)`, r.Annotations["summary"])...)
			errs = append(errs, p.expect(t.Context(), m[1], labels))
		}
		_, err := p.query(t.Context(), r.Expr)
		errs = append(errs, err)
	}
	scaling := captures("(?s)query: >-(.*?)```", string(must(os.ReadFile("../../docs/operations.md"))(t)))[0]
	errs = append(errs, p.expect(t.Context(), scaling, nil))
	var dashboard struct {
		Templating struct {
			List []struct{ Type, Query string }
		}
		Panels []struct {
			Type, Title string
			Targets     []struct {
				Expr   string
				Legend string `yaml:"legendFormat"`
			}
		}
	}
	load(t, "dashboard.json", &dashboard)
	if len(dashboard.Panels) == 0 {
		t.Fatal("the dashboard has no panels")
	}
	variables := strings.NewReplacer("$job", "varve", "$instance", target, "$__rate_interval", "1m")
	for _, v := range dashboard.Templating.List {
		if v.Type == "query" {
			series, label, _ := strings.Cut(strings.TrimSuffix(strings.TrimPrefix(v.Query, "label_values("), ")"), ", ")
			errs = append(errs, p.expect(t.Context(), variables.Replace(series), []string{label}))
		}
	}
	for _, panel := range dashboard.Panels {
		if panel.Type != "row" && len(panel.Targets) == 0 {
			t.Fatalf("panel %q has no query", panel.Title)
		}
		for _, q := range panel.Targets {
			errs = append(errs, p.expect(t.Context(), variables.Replace(q.Expr), captures(`\{\{(\w+)\}\}`, q.Legend)))
		}
	}
	return errors.Join(errs...)
}

// failKafkaRequest asks for the metadata of a topic with an invalid name, and waits for the answer.
func failKafkaRequest(address string) error {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	// The size, Metadata version 1, a correlation id, an empty client id, and the one topic "!".
	const request = "\x00\x00\x00\x11" + "\x00\x03\x00\x01" + "\x00\x00\x00\x01" + "\x00\x00" + "\x00\x00\x00\x01\x00\x01!"
	if _, err = io.WriteString(conn, request); err == nil {
		_, err = conn.Read(make([]byte, 1))
	}
	return errors.Join(err, conn.Close())
}

// failHTTPRequest asks for a stream that does not exist.
func failHTTPRequest(address string) error {
	response, err := http.Head("http://" + address + "/v1/stream/absent/stream")
	if err != nil {
		return err
	}
	return response.Body.Close()
}

func TestQueriesAgainstARealScrape(t *testing.T) {
	t.Parallel()
	kafka := must(loopback.Hold())(t)
	dir, address, admin := t.TempDir(), must(loopback.Hold())(t), must(loopback.Hold())(t)
	binary := cluster.Binary(t)
	varve := func(args string) error {
		command := exec.CommandContext(t.Context(), binary, strings.Fields(args)...)
		command.Dir, command.Stdin = dir, strings.NewReader("record\n")
		command.Env = []string{"HOME=" + dir, "VARVE_SERVER=" + address}
		if out, err := command.CombinedOutput(); err != nil {
			return fmt.Errorf("varve %s: %w: %s", args, err, out)
		}
		return nil
	}
	if err := varve("cert init --dir certs --broker broker-1=127.0.0.1"); err != nil {
		t.Fatal(err)
	}
	provider, claims := httptest.NewServer(http.NotFoundHandler()), filepath.Join(dir, "rules.yaml")
	defer provider.Close()
	if err := os.WriteFile(claims, []byte("- {claims: {groups: ops}, scopes: [monitor]}"), 0o600); err != nil {
		t.Fatal(err)
	}
	broker := cluster.Single(binary, address, filepath.Join(dir, "log"),
		"--data", filepath.Join(dir, "data"), "--admin-listen", admin, "--wal-budget", "64MiB", "--auto-create",
		"--oidc-issuer", provider.URL, "--oidc-audience", "varve", "--oidc-rules", claims,
		"--certs-dir", filepath.Join(dir, "certs", "broker-1"), "--permissive", "--kafka-listen", kafka, "--push-allow", "127.0.0.1")
	if err := broker.Up(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(broker.Kill)
	if err := errors.Join(varve("stream create logs"), varve("append shop/jobs"), varve("queue configure shop/jobs --group mail"), varve("quota set default --streams 10")); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(varve("stream create all --feed logs"), varve("queue push all --group hook --url "+provider.URL)); err != nil {
		t.Fatal(err)
	}
	p := startPrometheus(t, admin)

	// A rate needs two scrapes with traffic between them, and some series begin with their first event.
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Second) {
		if err := errors.Join(varve("append logs"), varve("append logs --ack archive"), varve("read logs"), failKafkaRequest(kafka), failHTTPRequest(address)); err != nil {
			t.Fatal(err)
		}
		if varve("stream describe missing") == nil || varve("append logs --expected-offset 0") == nil {
			t.Fatal("a call that must fail has succeeded")
		}
		err := checkQueries(t, p, admin)
		if err == nil {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
	if firing := must(p.query(t.Context(), `ALERTS{alertstate="firing"}`))(t); len(firing) > 0 {
		t.Errorf("alerts fire for a healthy server: %v", firing)
	}
}
