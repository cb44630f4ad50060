package main

const millionFlags = "-timeout=0 -brokers=1 -restore=false -expire=false"

// streamRows measure one broker with very many streams. They have targets, but take over an hour, so each is one figure
// without an interval, and they run only if they are named. The name "streams" stands for all of them.
var streamRows = []row{
	{
		name: "streams-keys", pkg: serverPackage, benchmark: "Million", metric: "keys", flags: millionFlags, single: true, target: below(60_000),
		about: "keys in etcd for a million hibernating streams, at rest",
	},
	{
		name: "streams-catalog", pkg: serverPackage, benchmark: "Million", metric: "catalog", flags: millionFlags, single: true, target: below(400),
		about: "MiB of that catalog in use",
	},
	{
		name: "streams-memory", pkg: serverPackage, benchmark: "Million", metric: "memory", flags: millionFlags, single: true, target: below(512),
		about: "anonymous MiB of that broker at rest",
	},
	{
		name: "streams-peak", pkg: serverPackage, benchmark: "Million", metric: "peak", flags: millionFlags, single: true, target: below(1536),
		about: "peak anonymous MiB while they are created, with `--memory-limit 2GiB`",
	},
	{
		name: "streams-refused", pkg: serverPackage, benchmark: "Million", metric: "refused", flags: millionFlags, single: true, target: below(1),
		about: "creations that were refused or failed, and had to be repeated",
	},
	{
		name: "streams-rate", pkg: serverPackage, benchmark: "Million", metric: "rate", flags: millionFlags, single: true, target: atLeast(0.7),
		about: "rate of creation in the last tenth, against the second",
	},
	{
		name: "streams-start", pkg: serverPackage, benchmark: "CatalogStart", single: true, target: below(0.2),
		about: "time from a start until the broker serves, against release 0.4.0; both catalogs are filled directly with a million empty streams",
	},
	{
		name: "streams-quota", pkg: serverPackage, benchmark: "QuotaProposals", single: true, target: below(2),
		about: "proposals to etcd for 1,000 creations with a quota of streams, against those without",
	},
	{
		name: "streams-cpu", pkg: serverPackage, benchmark: "StreamCost", single: true, target: below(1.2),
		about: "processor time for each of 100,000 streams, from its creation until it hibernates and its rows are packed, against release 0.4.0",
	},
	{
		name: "streams-ten-million", pkg: serverPackage, benchmark: "FilledCatalog", single: true, target: below(1024),
		about: "peak anonymous MiB of a broker that starts, lists, creates, appends and takes a snapshot; its catalog is filled directly with ten million empty streams",
	},
}
