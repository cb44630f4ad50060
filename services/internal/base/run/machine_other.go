//go:build !linux && !darwin

package run

// machineMemory returns zero, because the memory of the machine is not known on this system.
func machineMemory() Bytes { return 0 }
