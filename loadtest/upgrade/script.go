package main

import "slices"

// script has every command of a release that calls a server, for a cluster of one broker. A line that
// begins with "!" must fail. One with " -> " is not run with --json, but by [cli.expect].
func script(level int) []string {
	return slices.Concat([][]string{scriptOfLevel1(), scriptOfLevel2(), scriptOfLevel3(), scriptOfLevel4(), scriptOfLevel5()}[:level]...)
}

func scriptOfLevel1() []string {
	return []string{
		"namespace create app --create-on-append --default-shards 1 --retention-age 1000h",
		"namespace update app --retention-records 1000000",
		"namespace describe app",
		"namespace list",
		"namespace create empty",
		"namespace delete empty",
		"!namespace describe empty",
		"stream create app/s --shards 1 --retention-bytes 1GiB",
		"!stream create app/s",
		"!stream create app/s --no-such-flag",
		"stream update app/s --max-record-bytes 4KiB",
		"a b c | append app/s --key k --header h=v --ack archive",
		"d | append app/s --expected-offset 3",
		"!e | append app/s --expected-offset 3",
		"fence app/s owner",
		"!e | append app/s --fence-token intruder",
		"fence app/s --clear",
		"read app/s",
		"!read app/s --from 100",
		"!read app/missing",
		"tail app/s --from start --limit 2",
		"read app/s --group g --limit 2",
		"group list app/s",
		"group describe app/s g",
		"group reset app/s g --to start",
		"trim app/s 1",
		"group delete app/s g",
		"stream describe app/s",
		"stream list app",
		"snapshot create",
		"snapshot list",
		"snapshot describe 1-1",
		"shard describe app/s",
		"!shard move app/s --to unknown",
		"!shard abandon app/s --broker unknown --dry-run",
		"cluster status",
		"cluster brokers",
		"cluster member list",
		"!cluster member add other=http://127.0.0.1:1",
		"!cluster member remove other",
		"cluster drain broker-1 --undo",
		"cluster inherit --yes",
		"feature list",
		"!feature finalize unknown",
		"stream delete app/s --yes",
		"stream undelete app/s --snapshot 1-1",
		"e | append app/s --ack archive",
		"stream create app/purged",
		"stream delete app/purged --purge --yes",
		"bench latency --duration 1s --warmup 0s --rate 100",
		"snapshot delete 1-1",
	}
}

func scriptOfLevel2() []string {
	return []string{
		"snapshot create", // The status below names a verified snapshot only while that exists.
		"version",
		"doctor --data .stack/unused", // The default directory may hold the server of `make run`.
		"ls app",
		"stream create app/Wide:1 --shards 2 --ttl 1h --content-type text/plain",
		"stream update app/Wide:1 --shards 3",
		"stream close app/Wide:1 --yes",
		"!a | append app/Wide:1",
		"stream describe app/Wide:1",
		"rm app/Wide:1 --yes",
		"stream repair app/s",
		"consume app/s --group members -n 1",
		"group list --namespace app",
		"group describe app/members",
		"group reset app/members --to start",
		"group delete app/members",
		"a b | append app/jobs",
		"queue configure app/jobs --group q --max-attempts 1",
		"queue work app/jobs --group q --limit 2 --exec false",
		`eventually queue dead list app/jobs --group q -> (?s)"[ab]".*"[ab]"`,
		"queue describe app/jobs --group q",
		"queue dead list app/jobs --group q",
		"queue dead redrive app/jobs 0 --group q",
		"queue dead discard app/jobs --group q",
		"queue delete app/jobs --group q",
		"!queue describe app/jobs --group q",
		"kv create app/table",
		"kv put app/table k v --ttl 1h",
		"!kv put app/table k v --if-absent",
		"kv add app/table n 2",
		"kv get app/table k",
		"kv list app/table",
		"kv watch app/table k -n 1",
		"kv delete app/table k",
		"!kv get app/table k",
		"quota set app --streams 100",
		"quota describe app",
		"quota list",
		"quota delete app",
		"token generate -> ^varve_tok_",
		"token create reader --scope read:app --ttl 1h",
		"token describe reader",
		"token list",
		"token enable --all",
		"token jwt --scope read:app",
		"!token list --token unknown",
		"token revoke reader --yes",
		"clock confirm",
		"cluster status --check",
		"cluster cost",
		"top -n 1 --interval 1s",
		"feature finalize --all",
	}
}

// scriptOfLevel3 needs the transaction of [builds.openTransaction] in the namespace bank.
func scriptOfLevel3() []string {
	return []string{
		"transaction list",
		"transaction describe bank/held",
		"transaction abort bank/held --yes",
		"!transaction describe bank/unknown",
		"stream create app/durable --ack-archive --max-batch-bytes 8MiB",
		"a | append app/durable --delay 1h",
		"queue configure app/durable --group q --ordered --job-timeout 1m",
		"queue pause app/durable --group q",
		"queue list app/durable",
		"queue resume app/durable --group q",
		"quota set bank --shards 100 --queues 10 --names 100",
		"token create watcher --scope monitor:*",
		"left-out list",
		"!left-out adopt app/unknown",
		"!left-out purge app/unknown --yes",
		"cluster confirm-settings --yes",
		"cluster repair",
		"!cluster member replace other",
	}
}

func scriptOfLevel4() []string {
	return []string{
		"namespace create chats --default-ttl 1h",
		"stream create chats/all --feed room/* --shards 2",
		"stream describe chats/all",
		"!a | append chats/all",
		"stream create chats/latest --compact --max-compaction-lag 1h",
		"a b | append app/reminders --delay 1h --positions",
		"read app/reminders --backwards --limit 1",
		"queue configure app/reminders --group q --backoff 1s --max-backoff 1m --rate-limit 10/s --outage-grace 1m",
		"queue job app/reminders 0:0 --group q",
		"queue cancel app/reminders 0:0 --group q",
		"!queue job app/reminders 0:9 --group q",
		"queue push chats/all --group hook --url http://127.0.0.1:1/unused", // The feed stays empty, so nothing is sent.
		"queue push chats/all --group hook --rotate-secret --overlap 1h",
		"queue describe chats/all --group hook",
		"queue push chats/all --group hook --remove",
	}
}

func scriptOfLevel5() []string {
	return []string{
		"cluster jobs archive -> broker-1",
		"stream update chats/all --feed room/* --feed support/*",
		"a | append app/filtered --key k --header role=user",
		"queue configure app/filtered --group q --filter role=user --backoff 1h",
		"queue work app/filtered --group q --limit 1 --exec false",
		"queue jobs app/filtered --group q --key k",
		"queue retry app/filtered 0:0 --group q",
		"queue push chats/all --group keyed --url http://127.0.0.1:1/unused --header X-Key:value --content-type text/csv",
		"stream create app/users/ada/inbox",
		"stream list app --folders",
		"stream delete app/users/ada/ --prefix --dry-run",
		"stream delete app/users/ada/ --prefix --purge --yes",
		"namespace create teams --require-group-scopes",
		"token create billing --scope read:teams --scope group:teams/billing-*",
	}
}

// upgradeSteps returns a line of the script as the changelog tells users to write it for this tree's command.
func upgradeSteps(line string) string {
	switch line {
	case "group delete app/s g", "group delete app/members", "queue delete app/jobs --group q", "snapshot delete 1-1":
		return line + " --yes"
	case "queue dead discard app/jobs --group q":
		return line + " --all --yes"
	}
	return line
}
