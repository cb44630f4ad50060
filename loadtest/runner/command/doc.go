// Package command is the command line that `varve bench` and the loadtest program share:
// choosing a workload, changing it by flags, progress, reports and the exit status. They differ
// only in where the cluster comes from.
//
// Applications do not need this package; they use package sdk.
package command
