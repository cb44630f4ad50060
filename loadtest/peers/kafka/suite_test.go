//go:build kafka && system

package kafka

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// franzTests lists the tests of franz-go's package kgo that use the broker in KGO_SEEDS. Its
// other tests need no broker, or one with SCRAM or with unsigned OAuth tokens. These are left out:
//
//   - TestTxnEtl needs transactions.
//   - Test848RegexBrokerResolves needs KIP-848. So do some subtests of the listed tests, which skip themselves.
//   - TestShareGroup, TestShareGroupAckOnClose, TestShareGroupETL, TestShareGroupOffsetsAdmin and
//     TestConsumeRegexShareSkipsInternal need share groups.
//   - TestConsumeRegex needs the internal topic __consumer_offsets.
//   - TestIssueFetchLargerThanBrokerMaxReadBytes needs a batch of 5 MiB.
//   - TestIssueProduceBrokerTooOldFailsRecords skips itself if Produce is advertised from version 0.
var franzTests = []string{
	"TestAddRemovePartitions",
	"TestClient_Produce",
	"TestClient_ProduceLargeMessages",
	"TestConsumeMaxDecompressBatchBytes",
	"TestConsumeTopicRetrieval",
	"TestConsumeTopicRetrieval_Many",
	"TestDirectPartitionPurge",
	"TestGroupETL",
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
	"TestIssue865",
	"TestIssueProduceSyncManualPartitionNegativeDoesNotPanic",
	"TestPauseIssue489",
	"TestPauseIssueOct2023",
	"TestPing",
	"TestPooling",
	"TestUnknownGroupOffsetFetchPinned",
}

func TestFranzGoSuite(t *testing.T) {
	suite := filepath.Join(t.TempDir(), "kgo.test")
	output(t, exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-o", suite, "github.com/twmb/franz-go/pkg/kgo"))
	onEachCluster(t, func(t *testing.T, c *cluster) {
		command := exec.CommandContext(t.Context(), suite, "-test.v", "-test.timeout=8m", "-test.parallel=4", "-test.run=^("+strings.Join(franzTests, "|")+")$")
		command.Env = append(os.Environ(), "KGO_SEEDS="+c.bootstrap, fmt.Sprintf("KGO_TEST_RF=%d", len(c.brokers)), "KGO_TEST_RECORDS=5000", "KGO_LOG_LEVEL=none")
		out, err := command.CombinedOutput()
		for _, name := range franzTests {
			if !bytes.Contains(out, []byte("\n--- PASS: "+name+" (")) {
				t.Errorf("%s did not pass", name)
			}
		}
		if err != nil || t.Failed() {
			t.Fatalf("the suite ended with error %v:\n%s", err, out)
		}
	})
}
