// Package problem defines the problems that a cluster's status lists. The code that finds a problem gives it a
// kind, and the kind alone decides how it is treated. The text is for people, and may quote names and errors.
//
// The client commands use this package too, so it must build without the server.
package problem
