package clientconfig

import (
	"crypto/tls"
	"fmt"
	"regexp"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
)

// Config says how to connect to a Kafka cluster. The zero value means plaintext without a login.
// Printing a Config shows no secret.
type Config struct {
	// Brokers has the addresses of bootstrap.servers or metadata.broker.list.
	Brokers []string
	// Ignored has the keys that concern security but have no effect, in alphabetical order.
	Ignored []string

	transport *transport     // It is nil without TLS.
	login     sasl.Mechanism // It is nil without SASL.
}

// transport is the settings of TLS, and what the handshakes with them have shown.
type transport struct {
	config *tls.Config
	seen   handshakes
}

// Load reads a client's file, and the certificates and keys that it names. As in Kafka's clients,
// relative paths in the file start at the working directory.
func Load(path string) (Config, error) {
	data, err := readFile(path)
	if err != nil {
		return Config{}, fmt.Errorf("client configuration %s: %w", path, err)
	}
	config, err := parse(data)
	if err != nil {
		return Config{}, fmt.Errorf("client configuration %s: %w", path, err)
	}
	return config, nil
}

// Options returns the options for TLS and SASL. They do not include the brokers.
func (c Config) Options() []kgo.Opt {
	var options []kgo.Opt
	if c.transport != nil {
		options = append(options, kgo.DialTLSConfig(c.transport.config))
	}
	if c.login != nil {
		options = append(options, kgo.SASL(c.login))
	}
	return options
}

func parse(data []byte) (Config, error) {
	file, err := parseProperties(data)
	if err != nil {
		return Config{}, err
	}
	if err := resolveReferences(file); err != nil {
		return Config{}, err
	}
	var config Config
	config.Brokers, err = parseBrokers(file.first(keyBootstrapServers, keyBrokerList))
	if err != nil {
		return Config{}, err
	}
	useTLS, useSASL, err := parseProtocol(file.get(keyProtocol))
	if err != nil {
		return Config{}, err
	}
	// The login comes first, so that a user does not convert a key store only to learn that Kerberos is refused.
	if useSASL {
		config.login, err = loadLogin(file)
		if err != nil {
			return Config{}, err
		}
	}
	if useTLS {
		config.transport, err = loadTransport(file)
		if err != nil {
			return Config{}, err
		}
	}
	config.Ignored = file.ignored()
	return config, nil
}

func parseProtocol(protocol setting) (useTLS, useSASL bool, err error) {
	switch strings.ToUpper(protocol.value) {
	case "", "PLAINTEXT":
		return false, false, nil
	case "SSL":
		return true, false, nil
	case "SASL_PLAINTEXT":
		return false, true, nil
	case "SASL_SSL":
		return true, true, nil
	}
	return false, false, protocol.invalid("PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")
}

// brokerAddress matches an address. Both clients allow the name of a listener before it, as in SSL://.
var brokerAddress = regexp.MustCompile(`^(?:[\w-]+://)?((?:[\w.-]+|\[[\w:.%]+\])(?::\d{1,5})?)/?$`)

func parseBrokers(list setting) ([]string, error) {
	var brokers []string
	for part := range strings.SplitSeq(list.value, ",") {
		entries := strings.Fields(part)
		for i, entry := range entries {
			number := len(brokers) + 1
			match := brokerAddress.FindStringSubmatch(entry)
			if match == nil {
				return nil, list.errorf("entry %d is not an address: write HOST:PORT,HOST:PORT without quotes or a comment", number)
			}
			if list.continued && looksLikeKey(match[1], i < len(entries)-1) {
				return nil, list.errorf("entry %d looks like the key of a setting: remove the backslash after the last address, or write HOST:PORT,HOST:PORT", number)
			}
			brokers = append(brokers, match[1])
		}
	}
	return brokers, nil
}

// looksLikeKey reports whether a supposed address is the beginning of a line that a stray backslash has joined to
// the list. Java allows "KEY VALUE" and "KEY:VALUE", and the value, which may be a password, must not become an address.
func looksLikeKey(address string, blankFollows bool) bool {
	host, _, hasPort := strings.Cut(strings.ToLower(address), ":")
	if !hasPort && blankFollows {
		return true
	}
	return dialectOfKey(host) != unrelated || strings.HasSuffix(host, ".password") || strings.HasSuffix(host, ".secret")
}
