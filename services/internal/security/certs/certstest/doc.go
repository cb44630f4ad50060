// Package certstest issues certificates with any names and issuers, and writes them to the files that a broker
// reads. It is only for tests, which also need certificates that "varve cert" would not create.
package certstest
