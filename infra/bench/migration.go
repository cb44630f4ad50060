package main

var kafkaPackage = benchPackage{dir: "loadtest/peers/kafka", tags: "kafka,system"}

// migrationRows measure "varve migrate" with a real Apache Kafka. Like [streamRows], they are single figures, and run
// only if they are named. The name "migrate" stands for all of them.
var migrationRows = []row{
	{
		name: "migrate-rate", pkg: kafkaPackage, benchmark: "Migration", single: true, target: atLeast(2),
		about: "rate of a copy of 1.5 GiB in 12 partitions, with its promotion, against MirrorMaker 2 between the same clusters",
	},
	{
		name: "migrate-bytes", pkg: kafkaPackage, benchmark: "Migration", metric: "bytes", single: true, target: below(1.1),
		about: "bytes that the copy stores, against those of the source's logs",
	},
	{
		name: "migrate-memory", pkg: kafkaPackage, benchmark: "MigrationMemory", single: true, target: below(512),
		about: "peak resident MiB of the command for 1,000 partitions",
	},
	{
		name: "migrate-pause", pkg: kafkaPackage, benchmark: "MigrationPause", single: true, target: below(1.5),
		about: "time of a promotion of 100 partitions with ten times the history",
	},
}
