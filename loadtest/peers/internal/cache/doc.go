// Package cache installs programs that are not written in Go into varve/kafka in the user's cache
// directory. Several processes may use it at the same time.
package cache
