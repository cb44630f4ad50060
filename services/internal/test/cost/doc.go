// Package cost counts the work of the main operations, and compares it with testdata/costs.txt.
// It has only tests. They have the build tag "cost", and "make test-cost" runs them.
//
// Each operation gets its own cluster of three brokers with the product's defaults, in memory and
// in simulated time, so the counts do not depend on the speed or the load of the machine.
// To add an operation, list it in operations and run "make test-cost ARGS=-update".
package cost
