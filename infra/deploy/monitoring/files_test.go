package monitoring

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

type rule struct {
	Alert, Expr         string
	Labels, Annotations map[string]string
}

// load decodes a file of YAML or JSON.
func load(t *testing.T, file string, into any) {
	t.Helper()
	data, err := os.ReadFile(file)
	if err == nil {
		err = yaml.Unmarshal(data, into)
	}
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
}

func rules(t *testing.T) (all []rule) {
	var file struct{ Groups []struct{ Rules []rule } }
	load(t, "alerts.yml", &file)
	for _, g := range file.Groups {
		all = append(all, g.Rules...)
	}
	if len(all) == 0 {
		t.Fatal("alerts.yml has no rules")
	}
	return all
}

func TestEveryAlertHasCasesAndARunbookEntry(t *testing.T) {
	var alerts []string
	for _, r := range rules(t) {
		alerts = append(alerts, r.Alert)
		if url := r.Annotations["runbook_url"]; !strings.HasSuffix(url, "/infra/docs/runbook.md#"+strings.ToLower(r.Alert)) {
			t.Errorf("%s: runbook_url is %q, want a link to its entry", r.Alert, url)
		}
		if s := r.Labels["severity"]; s != "warning" && s != "critical" || r.Annotations["summary"] == "" {
			t.Errorf("%s: want a summary, and warning or critical as the severity", r.Alert)
		}
	}
	slices.Sort(alerts)

	var cases, long struct {
		Tests []struct {
			Checks []struct {
				Alertname string
				Expected  []any `yaml:"exp_alerts"`
			} `yaml:"alert_rule_test"`
		}
	}
	load(t, "alerts_test.yml", &cases)
	load(t, "alerts_long_test.yml", &long)
	var firing, quiet, entries []string
	for _, c := range slices.Concat(cases.Tests, long.Tests) {
		for _, check := range c.Checks {
			if len(check.Expected) > 0 {
				firing = append(firing, check.Alertname)
			} else {
				quiet = append(quiet, check.Alertname)
			}
		}
	}
	runbook, err := os.ReadFile("../../docs/runbook.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`(?m)^### (\w+)\n\n[^#\n]`).FindAllSubmatch(runbook, -1) {
		entries = append(entries, string(m[1]))
	}
	for what, names := range map[string][]string{"a firing case": firing, "a case that does not fire": quiet, "a runbook entry": entries} {
		if slices.Sort(names); !slices.Equal(slices.Compact(names), alerts) {
			t.Errorf("alerts with %s:\n%v\nwant:\n%v", what, names, alerts)
		}
	}
}
