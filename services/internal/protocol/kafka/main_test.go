package kafka_test

import (
	"testing"

	"github.com/varve-io/varve/infra/testkit/leak"
)

func TestMain(m *testing.M) { leak.Main(m) }
