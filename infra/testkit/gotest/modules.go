package gotest

// Modules lists the folders of the tree's Go modules that have code, relative to its root.
// The pattern ./... does not reach from one into another.
func Modules() []string { return []string{".", "loadtest/peers"} }
