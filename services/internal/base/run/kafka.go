package run

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/varve-io/varve/meta"
)

// Kafka holds the settings of the Kafka listener.
type Kafka struct {
	Listen         string // Empty turns the listener off.
	Advertise      string
	Namespace      string
	GroupRetention time.Duration
	// ClientCA and ClientRules are the files with which clients log in by certificate.
	ClientCA, ClientRules string
	// MaxTransactionTimeout also applies to the transactions of other clients.
	MaxTransactionTimeout time.Duration
}

func (k *Kafka) bind(flags *pflag.FlagSet) {
	flags.StringVar(&k.Listen, "kafka-listen", "", "HOST:PORT on which to serve Kafka clients; set it on every broker (default: off, but \"varve dev\" on its default address uses 127.0.0.1:9092 if that is free)")
	flags.StringVar(&k.Advertise, "kafka-advertise", "", "HOST:PORT at which Kafka clients reach this broker (default: --kafka-listen, with the host of --advertise if it listens on all addresses or on the host of --listen)")
	flags.StringVar(&k.Namespace, "kafka-namespace", meta.DefaultNamespace, "namespace whose streams Kafka clients see as topics, unless their login names another or has no scope in it")
	flags.DurationVar(&k.GroupRetention, "kafka-group-retention", 7*24*time.Hour, "how long a Kafka group must be unused before it may be deleted, if another group needs its space; 0 keeps all")
	flags.DurationVar(&k.MaxTransactionTimeout, "transaction-max-timeout", 15*time.Minute, "the longest timeout that a transaction may ask for; an open transaction holds back readers")
	flags.StringVar(&k.ClientCA, "kafka-client-ca", "", "PEM file of the certificate authorities with whose certificates Kafka clients can log in, which must be unrelated to the brokers' CA; it is reloaded when it changes")
	flags.StringVar(&k.ClientRules, "kafka-client-rules", "", "YAML file with the rules that map the subject of a client's certificate to scopes; it is reloaded when it changes")
	MarkPaths(flags, "kafka-client-ca", "kafka-client-rules")
}

func (c *Config) validateClientCertificates() error {
	switch k := c.Kafka; {
	case k.ClientCA == "" && k.ClientRules == "":
		return nil
	case k.ClientCA == "" || k.ClientRules == "":
		return errors.New("--kafka-client-ca and --kafka-client-rules must be given together")
	case c.TLS.Dir == "" && c.TLS.Cert == "":
		return errors.New("--kafka-client-ca is set, but this broker does not speak TLS: add --certs-dir")
	case !c.AuthEnabled():
		return errors.New("--kafka-client-ca is set, but every caller has full access: add --auth")
	}
	return nil
}

func (c *Config) validateKafka() error {
	k := c.Kafka
	if k.MaxTransactionTimeout < 0 {
		return errors.New("--transaction-max-timeout is negative")
	}
	if k.GroupRetention < 0 {
		return errors.New("--kafka-group-retention is negative: use 0 to keep all groups")
	}
	if err := c.validateClientCertificates(); err != nil {
		return err
	}
	if k.Listen == "" {
		if k.Advertise != "" {
			return errors.New("--kafka-advertise is set, but the Kafka listener is off: add --kafka-listen")
		}
		return nil
	}
	if err := checkAddress(k.Listen, c.MayExpose()); err != nil {
		return fmt.Errorf("--kafka-listen: %w", err)
	}
	if err := meta.ValidateNamespace(k.Namespace); err != nil {
		return fmt.Errorf("--kafka-namespace: %w", err)
	}
	if host, port := splitAddress(k.Advertise); k.Advertise != "" && (wildcard(host) || port == 0 || strings.Contains(host, "$")) {
		return fmt.Errorf("--kafka-advertise %q cannot be dialled: give a host name or an address, and a port, as in broker-1.example.com:9092", k.Advertise)
	}
	return nil
}

// KafkaAdvertised returns the address that Kafka clients are told. bound is the address of the Kafka
// listener, and advertised the result of [Config.Advertised].
func (c *Config) KafkaAdvertised(bound, advertised string) (host string, port uint16, err error) {
	if c.Kafka.Advertise != "" {
		host, port = splitAddress(c.Kafka.Advertise)
		return host, port, nil
	}
	_, port = splitAddress(bound)
	host, _ = splitAddress(c.Kafka.Listen)
	if main, _ := splitAddress(c.Listen); wildcard(host) || host == main {
		if _, rest, ok := strings.Cut(advertised, "://"); ok {
			advertised, _, _ = strings.Cut(rest, "/")
		}
		if host, _ = splitAddress(advertised); host == "" && !strings.HasPrefix(advertised, ":") {
			host = strings.Trim(advertised, "[]") // It has no port.
		}
	}
	if wildcard(host) {
		host, err = os.Hostname()
	}
	return host, port, err
}

// splitAddress returns zero values for the parts of HOST:PORT that are not valid.
func splitAddress(address string) (host string, port uint16) {
	host, text, _ := net.SplitHostPort(address)
	if n, err := strconv.ParseUint(text, 10, 16); err == nil {
		port = uint16(n)
	}
	return host, port
}
