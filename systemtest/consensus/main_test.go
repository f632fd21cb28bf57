// Package consensus tests Raft, membership and the mirror under kills, pauses, partitions and load.
package consensus

import (
	"testing"

	"kontiki/systemtest/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
