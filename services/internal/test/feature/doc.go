// Package feature tests consumer groups, queues, tables and transactions on whole brokers.
// It has only tests. The name of a file begins with the package that it is about.
package feature
