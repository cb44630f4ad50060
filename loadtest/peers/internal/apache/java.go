package apache

import (
	"context"
	_ "embed"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/varve-io/varve/infra/testkit/apt"
	"github.com/varve-io/varve/loadtest/peers/internal/cache"
)

//go:embed pom.xml
var pom []byte

func version() string {
	return string(regexp.MustCompile(`<kafka\.version>(.*)</`).FindSubmatch(pom)[1])
}

// Jars returns a class path with Kafka's broker, clients, tools, Connect and Streams.
func Jars(ctx context.Context) (string, error) {
	dir, err := cache.Install(ctx, "java", map[string][]byte{"pom.xml": pom},
		"mvn", "--batch-mode", "--quiet", "--update-snapshots", "dependency:copy-dependencies", "-DoutputDirectory=lib")
	return filepath.Join(dir, "lib", "*"), err
}

// The options that Kafka's start scripts give to a broker, to a tool, and to both.
var (
	brokerOptions = []string{"-Xmx1G", "-Xms1G"}
	toolOptions   = []string{"-Xmx512M"}
	commonOptions = []string{"-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
		"-XX:+ExplicitGCInvokesConcurrent", "-XX:MaxInlineLevel=15", "-Djava.awt.headless=true"}
)

// java returns the command line of a JVM that runs a class of Kafka.
func java(ctx context.Context, options []string, args ...string) ([]string, error) {
	binary, err := apt.Find("java")
	if err != nil {
		return nil, err
	}
	jars, err := Jars(ctx)
	// A killed JVM would leave its file of performance counters behind.
	own := []string{"-XX:-UsePerfData", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", jars}
	return slices.Concat([]string{binary}, options, commonOptions, own, args), err
}

// runTool runs one of Kafka's tools, and returns its output.
func runTool(ctx context.Context, class string, args ...string) (string, error) {
	line, err := java(ctx, toolOptions, append([]string{class}, args...)...)
	if err != nil {
		return "", err
	}
	out, err := exec.CommandContext(ctx, line[0], line[1:]...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", class, err, out[max(0, len(out)-4000):])
	}
	return string(out), nil
}
