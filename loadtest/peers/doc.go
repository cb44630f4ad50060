// Package peers holds what the drivers of other streaming systems have in common: their
// servers as processes ([Servers]), callbacks that stop when they should ([Answers],
// [Read]), and a producer for clients that send a batch and wait ([NewBatcher]).
//
// The drivers are in the folders below. One conformance suite, here, runs on real servers
// of each. This is a module of its own, so that nobody who uses Varve downloads their
// client libraries.
//
// Applications do not need this package; they use package sdk.
package peers
