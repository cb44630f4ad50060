// Package streamapi has the operations that create, describe, locate, change and delete streams and namespaces.
// Package [api] describes the steps that each of them takes. It has no locks.
package streamapi
