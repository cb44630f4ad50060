// Package server tests the API, plain HTTP, sign-in, quotas, health and the harness nodetest on whole brokers.
// It has only tests. The name of a file begins with the package that it is about.
package server
