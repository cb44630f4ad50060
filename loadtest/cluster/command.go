package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// AddFlags adds flags to the broker's next start. A later flag overrides an earlier one of the
// same name, unless it takes a list.
func (b *Broker) AddFlags(flags ...string) { b.Options.Args = slices.Concat(b.Options.Args, flags) }

// Wrap makes another program, such as strace, start the broker. The program gets args and then the
// broker's command line, and must replace itself with the broker. [Broker.Command] and
// [Broker.Restore] do not work afterwards.
func (b *Broker) Wrap(program string, args ...string) {
	b.Options.Args = slices.Concat(args, []string{b.Options.Binary}, b.Options.Args)
	b.Options.Binary = program
}

// Command runs a varve command with the broker's binary and environment. It returns the standard
// output and the standard error. An error includes the latter.
func (b *Broker) Command(ctx context.Context, args ...string) (out, log string, err error) {
	command := exec.CommandContext(ctx, b.Options.Binary, args...)
	command.Env = append(os.Environ(), b.Options.Env...)
	var stdout, stderr strings.Builder
	command.Stdout, command.Stderr = &stdout, &stderr
	if err = command.Run(); err != nil {
		err = fmt.Errorf("varve %s: %w: %s", args[0], err, strings.TrimSpace(stderr.String()))
	}
	return stdout.String(), stderr.String(), err
}

// Restore runs "varve restore" with the broker's flags and further ones. It does not start the broker.
func (b *Broker) Restore(ctx context.Context, flags ...string) (out, log string, err error) {
	return b.Command(ctx, slices.Concat([]string{"restore"}, b.Options.Args[1:], flags)...)
}

// Restore takes the place of [Cluster.Start] for a cluster that is new or wiped. It runs
// "varve restore" with further flags, waits until all brokers serve, and returns the command's
// standard output. If the command fails, no broker runs.
func (c *Cluster) Restore(ctx context.Context, flags ...string) (string, error) {
	for _, b := range c.Brokers[1:] { // The restore needs a majority of the catalog.
		args := b.Options.Args
		b.Options.Args = append(slices.Clip(args), "--await-restore") // They would create a cluster in the empty bucket of --into.
		b.Start()
		b.Options.Args = args
	}
	out, _, err := c.Brokers[0].Restore(ctx, append([]string{"--yes"}, flags...)...) // Killed brokers have recorded no shutdown.
	if err != nil {
		c.Kill()
		return out, err
	}
	c.Brokers[0].Start()
	return out, c.Serving(ctx)
}

// Kill ends all brokers as SIGKILL does.
func (c *Cluster) Kill() {
	for _, b := range c.Brokers {
		b.Kill()
	}
}

// Wipe kills all brokers and deletes their data directories. The addresses and the bucket stay.
func (c *Cluster) Wipe() error {
	c.Kill()
	for i := range c.Brokers {
		if err := os.RemoveAll(c.Data(i)); err != nil {
			return err
		}
	}
	return nil
}
