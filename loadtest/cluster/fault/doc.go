// Package fault is what can go wrong with a cluster of real processes. The chaos scenarios
// and the faults of workload files are both made of these.
//
//	err := fault.Pause(broker).For(ctx, 15*time.Second)
//
// A fault is undone also when the wait is cut short. Faults may overlap if they hit different
// things: a broker, the network, the object store.
//
// Applications do not need this package; they use package sdk.
package fault
