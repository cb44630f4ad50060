// Package front stands before an object store and keeps a log of what was asked of it, for
// those who judge a server by its requests. On demand it delays, throttles or fails them.
//
//	server --> Front --> object store
//	             |
//	             v
//	    PUT claims/..., LIST manifests/, DELETE
//
// A Front owns the goroutines of its HTTP server until Close. Methods are safe for
// concurrent use.
//
// Applications do not need this package; they use package sdk.
package front
