// Package usage measures what the processes under test take: CPU, memory and disk traffic
// from /proc, fsyncs from the kernel's tracepoints, and object-store traffic from the
// servers' own counters.
//
// Processes are sampled, and followed by name through restarts. What one did between its
// last sample and a kill is not counted, nor are fsyncs between a restart and the next
// sample. What could not be measured is absent, never zero.
//
// Applications do not need this package; they use package sdk.
package usage
