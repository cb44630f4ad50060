// Package usage measures what the processes under test take: CPU, memory and disk traffic
// from /proc, and fsyncs and object-store traffic from the servers' own counters.
//
// Processes are sampled, and followed by name through restarts. What one did between its
// last sample and a kill is not counted. What could not be measured is absent, never zero.
package usage
