// Package certstest issues certificates with any names and issuers, for tests.
package certstest
