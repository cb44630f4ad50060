package run

import "golang.org/x/sys/unix"

// machineMemory returns the physical memory of the machine, or zero if it is not known.
func machineMemory() Bytes {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return 0
	}
	return Bytes(info.Totalram) * Bytes(info.Unit)
}
