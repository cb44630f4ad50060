// Package electric runs Electric's server of the Durable Streams protocol, which has one node and no object store.
package electric
