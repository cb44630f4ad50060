package usage

// Process is what one process took while it was watched.
type Process struct {
	Name       string  `json:"name"`
	CPUSeconds float64 `json:"cpu_seconds"`
	MeanMemory uint64  `json:"mean_memory_bytes"` // resident; 0 if it was never seen running
	PeakMemory uint64  `json:"peak_memory_bytes"` // the largest sample
	// PeakAnonymous is the same without pages of files, such as the program, which the kernel can take back.
	PeakAnonymous uint64 `json:"peak_anonymous_bytes,omitempty"`

	// Fsyncs is the kernel's count. If it would not count, NoFsyncs says why.
	Fsyncs   *uint64 `json:"fsyncs,omitempty"`
	NoFsyncs string  `json:"fsyncs_not_counted,omitempty"`

	Disk    *Disk    `json:"disk,omitempty"`
	Counted *Counted `json:"counted,omitempty"`
	// DataBytes is what its directory takes on the disk in the end.
	DataBytes uint64 `json:"data_bytes,omitempty"`

	Samples []Sample `json:"samples,omitempty"`
}

// Disk is the bytes that a process had read from and written to block devices.
type Disk struct {
	Read    uint64 `json:"read_bytes"`
	Written uint64 `json:"written_bytes"`
}

// Counted is what a server counted itself.
type Counted struct {
	Fsyncs        uint64 `json:"fsyncs"` // of its log only
	StoreRequests uint64 `json:"store_requests"`
	StoreRead     uint64 `json:"store_read_bytes"`
	StoreWritten  uint64 `json:"store_written_bytes"`
}

// Sample is a process at one moment.
type Sample struct {
	Seconds float64 `json:"seconds"` // since the watch began
	Cores   float64 `json:"cores"`   // busy since the sample before
	Memory  uint64  `json:"memory_bytes"`
}
