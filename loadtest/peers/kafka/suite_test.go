//go:build kafka && system

package kafka

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
)

// franzTests lists the tests of franz-go's package kgo that use the broker in KGO_SEEDS. Its
// other tests need no broker, or one with SCRAM or with unsigned OAuth tokens. These are left out:
//
//   - TestShareGroup, TestShareGroupAckOnClose, TestShareGroupETL, TestShareGroupOffsetsAdmin and
//     TestConsumeRegexShareSkipsInternal need share groups.
//   - TestConsumeRegex and Test848RegexBrokerResolves need the internal topic __consumer_offsets.
//   - TestIssueProduceBrokerTooOldFailsRecords skips itself if Produce is advertised from version 0.
var franzTests = struct{ light, heavy []string }{
	// Many of these have deadlines of a few seconds.
	light: []string{
		"TestAddRemovePartitions",
		"TestConsumeMaxDecompressBatchBytes",
		"TestConsumeTopicRetrieval",
		"TestConsumeTopicRetrieval_Many",
		"TestDirectPartitionPurge",
		"TestGroupSimple",
		"TestHookPollStart",
		"TestIssue1034",
		"TestIssue325",
		"TestIssue337",
		"TestIssue434",
		"TestIssue523",
		"TestIssue648",
		"TestIssue769",
		"TestIssue810",
		"TestIssue831",
		"TestIssueFetchLargerThanBrokerMaxReadBytes",
		"TestIssueProduceSyncManualPartitionNegativeDoesNotPanic",
		"TestPauseIssue489",
		"TestPauseIssueOct2023",
		"TestPing",
		"TestPooling",
		"TestUnknownGroupOffsetFetchPinned",
	},
	// These keep the machine busy, and have no short deadline.
	heavy: []string{"TestClient_Produce", "TestClient_ProduceLargeMessages", "TestGroupETL", "TestIssue865", "TestTxnEtl"},
}

// TestFranzGoSuiteLight runs beside no other test, so that no JVM or other load can make a test miss its deadline.
func TestFranzGoSuiteLight(t *testing.T) {
	runFranzSuite(t, franzTests.light)
}

// TestFranzGoSuiteHeavy also runs alone. It fails on any closed connection, and a broker closes all of
// them if it gets too little processor time to renew its lease.
func TestFranzGoSuiteHeavy(t *testing.T) {
	runFranzSuite(t, franzTests.heavy)
}

func runFranzSuite(t *testing.T, names []string) {
	for name, size := range clusterSizes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runFranzTests(t, startCluster(t, size, nil, autoCreate...), names)
		})
	}
}

// buildFranzTests returns the path of the test binary of package kgo.
var buildFranzTests = sync.OnceValues(func() (string, error) {
	const path = "../../../bin/test/kgo.test" // The go command does not link it again while it is current.
	if out, err := exec.Command("go", "test", "-c", "-trimpath", "-vet=off", "-o", path, "github.com/twmb/franz-go/pkg/kgo").CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the tests of franz-go: %w\n%s", err, out)
	}
	return path, nil
})

func runFranzTests(t *testing.T, c *cluster, names []string) {
	suite, err := buildFranzTests()
	check(t, err)
	command := exec.CommandContext(t.Context(), suite, "-test.v", "-test.timeout=10m", "-test.parallel=6",
		"-test.run=^("+strings.Join(names, "|")+")$")
	command.Env = append(os.Environ(), "KGO_SEEDS="+c.bootstrap, fmt.Sprintf("KGO_TEST_RF=%d", len(c.Brokers)), "KGO_TEST_RECORDS=5000", "KGO_LOG_LEVEL=none")
	out, err := command.CombinedOutput()
	for _, name := range names {
		if !bytes.Contains(out, []byte("\n--- PASS: "+name+" (")) {
			t.Errorf("%s did not pass", name)
		}
	}
	if err != nil || t.Failed() {
		t.Fatalf("the suite ended with error %v:\n%s", err, out)
	}
	t.Logf("results:\n%s", bytes.Join(regexp.MustCompile(`(?m)^ *--- .*\n`).FindAll(out, -1), nil))
}
