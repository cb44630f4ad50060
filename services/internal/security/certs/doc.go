// Package certs owns a broker's certificates: it creates them, loads and reloads them, and makes
// the TLS connections that use them.
//
// A certificate names a broker with the URI varve://broker/NAME. It may name several, or all with
// varve://broker/*. Between brokers only the CA and this name are checked, never a host or an IP
// address. A certificate without such a URI is not a broker's, regardless of its issuer.
//
// Clients and brokers share one port. A broker offers an extra ALPN protocol in its handshake. The
// server then presents its broker certificate and demands one. Other callers get the public
// certificate and are never asked for one, so that browsers show no prompt.
//
// Only the Kafka port asks clients for a certificate, which must be from CAs that are unrelated to
// the brokers'. No chain is accepted both as a client's and as a broker's.
//
// A [Source] replaces its certificate, key and CAs together, and only with files that are complete
// and consistent. Each handshake uses the newest set. Open connections continue, except those
// between brokers that were made under a CA which is no longer trusted.
//
// An [Authority] is the directory in which "varve cert" keeps a CA and the brokers' certificates.
package certs
