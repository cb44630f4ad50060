package lint

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A launchRule confines a piece of Go source to the files and directories that have a reason for it.
type launchRule struct {
	pattern *regexp.Regexp
	example string // Source that the pattern must match.
	advice  string
	allowed map[string]string // The reason for each path.
}

var launchRules = []launchRule{{
	pattern: regexp.MustCompile(`"(server|dev)(",\s*"| )--[a-z]`),
	example: "exec.Command(binary, \"server\",\n\"--listen\", address)",
	advice:  "builds the command line of a broker: use loadtest/cluster",
	allowed: map[string]string{
		"loadtest/cluster":                             "the launcher",
		"sdk/server_test.go":                           "applications would download the launcher's dependencies",
		"loadtest/peers/internal/ursula":               "the command line of Ursula",
		"infra/store/minio":                            "the command line of MinIO",
		"infra/testkit/server/process.go":              "an example in a comment",
		"infra/deploy/chart_test.go":                   "MinIO in a container",
		"infra/deploy/compose_test.go":                 "the entry point of the image is under test",
		"infra/deploy/image_test.go":                   "the entry point of the image is under test",
		"infra/deploy/service_account_test.go":         "a broker in the network namespace of a Kubernetes API server",
		"loadtest/system/secure/machines_test.go":      "the command line of the systemd unit",
		"services/internal/cli/audit_test.go":          "a start that must fail",
		"services/internal/cli/login_test.go":          "starts that must fail",
		"services/internal/cli/pipe_test.go":           "a command line that must be refused",
		"services/internal/cli/serve_test.go":          "command lines that must be refused",
		"services/internal/cli/start_test.go":          "starts that must fail, also as another user",
		"services/internal/cli/script_process_test.go": "scripts type commands as a user does",
	},
}, {
	pattern: regexp.MustCompile(`\bserver\.Start\([^)]`),
	example: "p, err := server.Start(ctx, options)",
	advice:  "starts a server process: use loadtest/cluster for a broker",
	allowed: map[string]string{
		"loadtest/cluster":                           "the launcher",
		"sdk/server_test.go":                         "applications would download the launcher's dependencies",
		"infra/deploy/monitoring/prometheus_test.go": "Prometheus",
		"loadtest/peers/servers.go":                  "other vendors' servers",
		"loadtest/peers/kafka/programs_test.go":      "Java programs",
		"loadtest/peers/kafka/migrate_test.go":       "the command that copies topics",
		"loadtest/system/web/proxy_test.go":          "nginx and HAProxy",
		"loadtest/system/web/bench_servers_test.go":  "the servers that Varve is compared with",
	},
}}

func TestOnlyPackageClusterLaunchesBrokers(t *testing.T) {
	sources := slices.DeleteFunc(slices.Clone(files(t)), func(name string) bool {
		return !strings.HasSuffix(name, ".go") || within(name, "infra/ci/lint")
	})
	for _, rule := range launchRules {
		if !rule.pattern.MatchString(rule.example) {
			t.Errorf("%s does not match %q", rule.pattern, rule.example)
		}
		paths, unused := slices.Collect(maps.Keys(rule.allowed)), maps.Clone(rule.allowed)
		for _, name := range sources {
			if !rule.pattern.MatchString(readFile(t, name)) {
				continue
			}
			if i := slices.IndexFunc(paths, func(path string) bool { return within(name, path) }); i >= 0 {
				delete(unused, paths[i])
			} else {
				t.Errorf("%s %s", name, rule.advice)
			}
		}
		for path, reason := range unused {
			t.Errorf("%s (%s) no longer matches %s: remove its exception", path, reason, rule.pattern)
		}
	}
}

func TestTestsShareOneServerBinary(t *testing.T) {
	builds := regexp.MustCompile(`\bserver\.Build\(|"build".*services/varve"`)
	for _, name := range files(t) {
		if strings.HasSuffix(name, "_test.go") && !within(name, "infra/ci/lint") && builds.MatchString(readFile(t, name)) {
			t.Errorf("%s builds the server: use cluster.Binary or server.TestBinary", name)
		}
	}
}
