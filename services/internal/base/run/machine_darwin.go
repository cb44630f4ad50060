package run

import "golang.org/x/sys/unix"

// machineMemory returns the physical memory of the machine, or zero if it is not known.
func machineMemory() Bytes {
	size, err := unix.SysctlUint64("hw.memsize")
	if err != nil {
		return 0
	}
	return Bytes(size)
}
