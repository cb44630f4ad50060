package nats

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/varve-io/varve/infra/store"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

// Bench returns the messages a second that `nats bench js pub` gets with so many clients
// and messages of size bytes, at its defaults otherwise, in a run of about the duration.
// The first call on a machine builds the tool, which takes some minutes.
func (s *System) Bench(ctx context.Context, clients, size int, duration time.Duration) (float64, error) {
	tool, err := store.Install(ctx, store.Program{Name: "nats", Package: "github.com/nats-io/natscli/nats", Version: "v0.5.0"})
	if err != nil {
		return 0, err
	}
	c, err := s.connect()
	if err != nil {
		return 0, err
	}
	defer c.Close()
	stream := driver.Stream{Name: "bench", Shards: 1}
	if err := c.Create(ctx, stream); err != nil {
		return 0, err
	}
	leader, _, err := c.leader(ctx, stream)
	if err != nil {
		return 0, err
	}
	publish := func(messages int) (float64, error) {
		out, err := exec.CommandContext(ctx, tool, "--no-context", "--server", leader.Conn().ConnectedUrl(), "--timeout", patience.String(),
			"bench", "js", "pub", string(s.publishing), stream.Name, "--stream", stream.Name, "--no-progress",
			"--clients", fmt.Sprint(clients), "--size", fmt.Sprint(size), "--msgs", fmt.Sprint(messages)).CombinedOutput()
		if err != nil {
			return 0, fmt.Errorf("nats bench: %w\n%s", err, out)
		}
		rate := totalRate.FindSubmatch(out)
		if rate == nil {
			return 0, fmt.Errorf("nats bench printed no rate:\n%s", out)
		}
		return strconv.ParseFloat(strings.ReplaceAll(string(rate[1]), ",", ""), 64)
	}
	// The tool takes a count and no time. The warm-up tells which count.
	rate, err := publish(10_000)
	if err != nil {
		return 0, err
	}
	return publish(int(rate * duration.Seconds()))
}

var totalRate = regexp.MustCompile(`stats: ([\d,]+) msgs/sec`)
