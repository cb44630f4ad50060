// Package share divides a limit of one broker among namespaces, so that the one that holds the most
// is refused first. The lock of a [Pool] is a leaf.
package share
