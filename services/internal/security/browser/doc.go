// Package browser keeps web pages from using a server that their visitor can reach.
//
// A page has two ways to a server on loopback. It can send a request to another origin, which the
// browser marks with an Origin header. Or it can make its own host name resolve to the server (DNS
// rebinding), after which its GET requests have no Origin header but name the page's host in the
// Host header. A [Policy] refuses both before any handler runs, answers CORS requests of the
// allowed origins, and marks every response as inert.
//
// The package has no state and no locks.
package browser
