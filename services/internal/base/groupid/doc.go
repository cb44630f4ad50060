// Package groupid maps the ids of Kafka's groups, which may be any text, to the names of Varve's groups.
package groupid
