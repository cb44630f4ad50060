package broker_test

import (
	"flag"
	"testing"
)

func TestMain(m *testing.M) {
	flag.Parse()
	if testing.Short() {
		*clusterWalks, *clusterSteps, *nodeWalks, *nodeSteps = 1, 40, 2, 150
		flag.Parse() // Sizes on the command line still apply.
	}
	m.Run()
}
