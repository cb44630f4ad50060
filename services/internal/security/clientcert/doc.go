// Package clientcert finds the scopes of a Kafka client that logs in by certificate.
//
// A [Verifier] has package certs check the chain, turns the certificate's names into claims, and applies rules in
// the format of package oidc. It stores nothing, so every broker needs the same files. It does not check that
// the client has the certificate's key, which only the TLS handshake shows. It has no locks.
package clientcert
