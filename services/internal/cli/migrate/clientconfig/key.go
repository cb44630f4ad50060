package clientconfig

import "regexp"

// The keys that Java's client and librdkafka share.
const (
	keyBootstrapServers = "bootstrap.servers"
	keyProtocol         = "security.protocol"
	keyMechanism        = "sasl.mechanism"
	keyKerberosService  = "sasl.kerberos.service.name"
	keyNameCheck        = "ssl.endpoint.identification.algorithm"
	keyKeyStore         = "ssl.keystore.location"
	keyKeyStorePassword = "ssl.keystore.password"
	keyKeyPassword      = "ssl.key.password"
)

// The keys of Java's client.
const (
	keyProviders          = "config.providers"
	keyJAAS               = "sasl.jaas.config"
	keyKeyStoreType       = "ssl.keystore.type"
	keyKeyStoreKey        = "ssl.keystore.key"
	keyKeyStoreChain      = "ssl.keystore.certificate.chain"
	keyTrustStore         = "ssl.truststore.location"
	keyTrustStoreType     = "ssl.truststore.type"
	keyTrustStorePassword = "ssl.truststore.password"
	keyTrustStorePEM      = "ssl.truststore.certificates"
)

// The keys of librdkafka.
const (
	keyBrokerList      = "metadata.broker.list"
	keyMechanisms      = "sasl.mechanisms"
	keySASLUsername    = "sasl.username"
	keySASLPassword    = "sasl.password"
	keyCAFile          = "ssl.ca.location"
	keyCAPEM           = "ssl.ca.pem"
	keyCertificateFile = "ssl.certificate.location"
	keyCertificatePEM  = "ssl.certificate.pem"
	keyKeyFile         = "ssl.key.location"
	keyKeyPEM          = "ssl.key.pem"
	keyVerification    = "enable.ssl.certificate.verification"
)

// dialect is the client to which a key or a file belongs.
type dialect int

const (
	unrelated  dialect = iota // The key has no effect on the connection.
	either                    // Both clients have the key.
	java                      // A backslash begins an escape, or continues the line.
	librdkafka                // A backslash is an ordinary character.
)

func dialectOfKey(key string) dialect {
	switch key {
	case keyBootstrapServers, keyProtocol, keyMechanism, keyNameCheck, keyKeyStore, keyKeyStorePassword, keyKeyPassword:
		return either
	case keyProviders, keyJAAS, keyKeyStoreType, keyKeyStoreKey, keyKeyStoreChain,
		keyTrustStore, keyTrustStoreType, keyTrustStorePassword, keyTrustStorePEM:
		return java
	case keyBrokerList, keyMechanisms, keySASLUsername, keySASLPassword, keyCAFile, keyCAPEM,
		keyCertificateFile, keyCertificatePEM, keyKeyFile, keyKeyPEM, keyVerification:
		return librdkafka
	}
	return unrelated
}

// holdsPEM reports whether the value of a key is PEM text.
func holdsPEM(key string) bool {
	switch key {
	case keyKeyStoreKey, keyKeyStoreChain, keyTrustStorePEM, keyCAPEM, keyCertificatePEM, keyKeyPEM:
		return true
	}
	return false
}

// securityKey matches the keys that concern security. That includes those with a prefix, such as
// consumer.security.protocol in the file of Kafka Connect.
var securityKey = regexp.MustCompile(`^([a-z0-9_-]+\.)*(ssl|sasl|security|config\.providers\.[a-z0-9_-]+\.param)[._][a-z0-9._-]+$`)
