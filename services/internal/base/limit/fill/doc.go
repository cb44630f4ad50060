// Package fill finds the fullest use of each limit on things that accumulate, for `varve cluster status`
// and the metric varve_limit_used_ratio.
//
// The package that enforces a limit adds its objects to a [Survey], whose size does not depend on their
// number. A new limit needs a constant, a description, and a row in services/docs/limits.md.
//
// The package has no locks and does no I/O.
package fill
