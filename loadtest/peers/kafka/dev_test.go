//go:build kafka && system

package kafka

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// TestDev runs "varve dev" and the first commands of the manual, as soon as it names its Kafka address.
func TestDev(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ flags, port, brokers string }{
		"defaults":      {"", "9092", "broker 1 at 127.0.0.1:9092\n"},
		"three brokers": {"--brokers 3 --kafka-listen 127.0.0.1:19092", "19092", "broker 1 at 127.0.0.1:19092\nbroker 2 at 127.0.0.1:19093\nbroker 3 at 127.0.0.1:19094\n"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			find(t, "kcat")
			got := isolated(t, strings.NewReplacer("FLAGS", tc.flags, "PORT", tc.port, "COUNT", strconv.Itoa(strings.Count(tc.brokers, "\n"))).Replace(`
				: >log
				varve dev FLAGS 2>>log &
				trap 'cat log >&2' EXIT
				until grep -q 'Kafka clients can connect to 127.0.0.1:PORT' log; do kill -0 $!; sleep 0.05; done

				seq 3 | kcat -b localhost:PORT -P -t orders
				varve read orders

				varve read orders --template '{{.Offset}}={{.Value}}'
				# On many machines localhost is also ::1.
				if grep -qs '^0*1 ' /proc/net/if_inet6; then host=[::1]; else host=localhost; fi
				kcat -b "$host:PORT" -C -t orders -e -m 120 -f '%o=%s\n'
				until kcat -b localhost:PORT -L -m 120 | grep -q ' COUNT brokers'; do sleep 0.05; done
				kcat -b localhost:PORT -L -m 120 | grep -o 'broker [0-9] at [0-9.:]*'`))
			check(t, equal("output", got, "1\n2\n3\n"+strings.Repeat("0=1\n1=2\n2=3\n", 2)+tc.brokers))
		})
	}
}

// isolated runs a script in an empty directory and returns its output. It has a network of its own,
// in which all ports are free, and its processes end with it.
func isolated(t *testing.T, script string) string {
	t.Helper()
	return string(output(t, isolatedCommand(bounded(t), t, script)))
}

func isolatedCommand(ctx context.Context, t *testing.T, script string) *exec.Cmd {
	args := []string{"--net", "--pid", "--fork", "--kill-child", "sh", "-ec", find(t, "ip") + " link set lo up" + script}
	if os.Getuid() != 0 {
		args = append([]string{"--map-root-user"}, args...)
	}
	command := exec.CommandContext(ctx, find(t, "unshare"), args...)
	command.Dir = t.TempDir()
	command.Env = []string{"HOME=" + command.Dir, "PATH=" + filepath.Dir(varve) + ":" + os.Getenv("PATH")}
	return command
}
