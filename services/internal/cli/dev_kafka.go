//go:build unix

package cli

import (
	"net"
	"strconv"

	"github.com/spf13/pflag"

	"github.com/varve-io/varve/services/internal/base/run"
)

// devKafkaAddress is where Kafka clients look for a broker by default.
const devKafkaAddress = "127.0.0.1:9092"

// offerKafka turns on the Kafka listener of "varve dev" at address, if the server runs on its default
// address and no --kafka-listen is given. It returns the address of a port that is in use instead.
func offerKafka(flags *pflag.FlagSet, cfg *run.Config, address string, brokers int) (busy string) {
	if flags.Changed("kafka-listen") || cfg.Listen != flags.Lookup("listen").DefValue {
		return ""
	}
	for i := range brokers {
		l, err := net.Listen("tcp", shiftPort(address, i))
		if err != nil {
			return shiftPort(address, i)
		}
		_ = l.Close()
	}
	cfg.Kafka.Listen = address
	return ""
}

// shiftPort adds n to the port of an address. It leaves port 0 and invalid addresses alone.
func shiftPort(address string, n int) string {
	host, port, _ := net.SplitHostPort(address)
	if first, _ := strconv.Atoi(port); first != 0 {
		return net.JoinHostPort(host, strconv.Itoa(first+n))
	}
	return address
}
