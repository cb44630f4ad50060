// Package local starts a Varve cluster on this machine for one workload, and lets the
// workload's faults happen to it.
//
// Brokers run with their defaults on the machine's own disk, with nothing between them. Only
// a fault that needs it puts something in the way, and the report says so:
//
//	power-loss, disk-full       disks that forget: FUSE, in memory
//	partition                   a proxy before each broker
//	store-slow, store-failing   a proxy before the object store
//	clock-jump                  a wall clock that can be set
//
// Applications do not need this package; they use package sdk.
package local
