// Package monitoring holds the alert rules for Prometheus and the dashboard for Grafana. Its tests
// check them against the runbook, against promtool, and against a scrape of a running server.
//
// Applications do not need this package; they use package sdk.
package monitoring
