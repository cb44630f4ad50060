package run

import (
	"net"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestKafkaFlagsAreValidated(t *testing.T) {
	for args, want := range map[string]string{
		"--kafka-listen 127.0.0.1:9092":                          "",
		"--kafka-listen :9092 --insecure":                        "",
		"--kafka-listen :9092 --certs-dir c":                     "",
		"--kafka-listen :9092":                                   "--insecure",
		"--kafka-listen 9092":                                    "not HOST:PORT",
		"--kafka-advertise a:1":                                  "add --kafka-listen",
		"--kafka-listen localhost:1 --kafka-advertise a":         "cannot be dialled",
		"--kafka-listen localhost:1 --kafka-advertise 0.0.0.0:1": "cannot be dialled",
		"--kafka-listen localhost:1 --kafka-advertise $(POD):1":  "cannot be dialled",
		"--kafka-listen localhost:1 --kafka-advertise a:70000":   "cannot be dialled",
		"--kafka-listen localhost:1 --kafka-namespace A/b":       "--kafka-namespace",
	} {
		var c Config
		flags := pflag.NewFlagSet("test", pflag.ContinueOnError)
		c.Bind(flags)
		if err := flags.Parse(strings.Fields(args)); err != nil {
			t.Fatal(err)
		}
		if err := c.Validate(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error = %v, want %q", args, err, want)
		}
	}
}

func TestKafkaAdvertised(t *testing.T) {
	machine, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct{ listen, advertised, kafka, kafkaAdvertise, want string }{
		{"127.0.0.1:1", "127.0.0.1:1", "127.0.0.1:0", "", "127.0.0.1:9"},
		{"127.0.0.1:1", "127.0.0.1:1", "localhost:9", "", "localhost:9"},
		{"10.0.0.1:1", "https://b.example:1/", "10.0.0.1:9", "", "b.example:9"},
		{":1", "b.example", ":9", "", "b.example:9"},
		{":1", "[::]:1", ":9", "", machine + ":9"},
		{":1", "b.example:1", "10.0.0.2:9", "", "10.0.0.2:9"},
		{":1", "b.example:1", ":9", "[::1]:19092", "[::1]:19092"},
	} {
		c := Config{Listen: tc.listen, Kafka: Kafka{Listen: tc.kafka, Advertise: tc.kafkaAdvertise}}
		host, port, err := c.KafkaAdvertised("[::]:9", tc.advertised)
		if got := net.JoinHostPort(host, strconv.Itoa(int(port))); err != nil || got != tc.want {
			t.Errorf("%+v: address = %s, %v", tc, got, err)
		}
	}
}
