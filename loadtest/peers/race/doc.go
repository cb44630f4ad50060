// Command race is `make compare`: Varve against other streaming systems,
// under the same workloads, on this machine. It must be run in the root of the tree.
//
//	rows --plan--> heats --rounds--> runs --medians--> table
//
// A row compares one metric of one trial (a workload) between two entrants (a system and
// its settings). Rows share runs. A heat is the entries that are compared with each other:
// they take turns, each on new servers, and each round begins with another one. There are two
// exceptions: Kafka's runs share a warm cluster, and a replay uses the servers that took its records.
//
// The table goes to standard output, progress to standard error, and the report of each run
// into a directory. The exit code is 1 if a row is short. See the README in the folder above.
package main
